/**
 * Tests the architecture-dependent parts of Flotilla in an emulated arm64 virtual machine: the sandbox runtime with its
 * system call numbers and seccomp filter, and LevelDB.
 */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { fullSizeOnly } from '@flotilla/base/test/support/test-run';
import { until } from '@flotilla/base/test/support/until';
import { type ImageRecipe, busyboxEntries, withImageTools } from '@flotilla/oci/test/support/image-bench';
import t from 'tap';
import { observeOnePod, probingImage } from '../../conformance/kubernetes/containers/observations.ts';
import { type Output, type Teardown, flotillaCommand, runCommand } from '../../support/cluster.ts';
import { kubectlOutput } from '../../support/objects.ts';
import { missingTools } from '../../support/tools.ts';
import { programPath, skipWithout } from '../../support/programs.ts';
import { guestNodeName, serveImage, startDaemon, startGuestNode } from './guest-node.ts';
import { type Guest, bootGuest, guestAddress, guestsUnsupported, shellWords } from './guest.ts';

/**
 * Returns the recipe of the image that inspects its own container (`probingImage`), built from the arm64 programs in
 * the guest's root file system.
 */
function arm64Image(): ImageRecipe {
  const libraries = ['libc.so.6', 'libm.so.6', 'libcrypt.so.1'].map((name) => `lib/aarch64-linux-gnu/${name}`);
  const files = ['bin/busybox', 'usr/bin/perl', 'lib/ld-linux-aarch64.so.1', ...libraries].map((name) => ({
    name,
    text: readFileSync(join(programPath('debian-root-arm64'), name)),
    mode: 0o755,
  }));
  const links = busyboxEntries().filter(({ type }) => type === 'symlink');
  return { ...probingImage([...files, ...links]), architecture: 'arm64' };
}

/**
 * System calls that the seccomp filter must deny or allow, with their arm64 numbers. On x64 each of these numbers gets
 * the opposite verdict, so a filter for the wrong architecture fails the test.
 */
const deniedCalls = { umount2: 39, mount: 40, pivot_root: 41, unshare: 97, init_module: 105, add_key: 217 };
const allowedCalls = { getpgid: 155, getrusage: 165, umask: 166, prctl: 167, gettimeofday: 169 };

/**
 * The guest port on which a relay forwards to the store member's default port. The relay is needed because a member
 * without TLS listens only on loopback.
 */
const relayPort = 12_379;
const storeUrl = `http://${guestAddress}:${relayPort}`;
const etcdctl = (...args: string[]): Promise<Output> =>
  runCommand('etcdctl', ['--endpoints', storeUrl, '--command-timeout=5m', ...args]);

async function startMember(t: Teardown, guest: Guest): Promise<void> {
  const command = shellWords([guest.node, flotillaCommand, 'store', '--data-dir=/tmp/store', '--log-level=error']);
  const checkMember = startDaemon(t, guest, 'member', `exec ${command}`);
  const isHealthy = async (): Promise<boolean> => {
    checkMember();
    return (await runCommand('curl', ['--fail', `${storeUrl}/health`])).code === 0;
  };
  await until('the member is healthy', isHealthy, { pauseMs: 1000 });
}

const skip =
  fullSizeOnly.skip ||
  guestsUnsupported() ||
  withImageTools.skip ||
  missingTools('kubectl', 'etcdctl', 'curl', 'openssl') ||
  skipWithout('debian-qemu') ||
  skipWithout('debian-root-arm64') ||
  skipWithout('node-arm64');

await t.test(
  'the sandbox runtime and the store work in a virtual machine with an arm64 kernel',
  { skip },
  async (t) => {
    const guest = await bootGuest(t, 'arm64');
    await guest.run(`/guest/busybox nc -ll -p ${relayPort} -e /guest/busybox nc 127.0.0.1 2379 &> /dev/null &`);

    await t.test(
      'a pod from an arm64 image runs in the sandbox, and the seccomp filter uses arm64 system call numbers',
      async (t) => {
        const image = await serveImage(t, guest, arm64Image());
        const cluster = await startGuestNode(t, guest, { flags: { runtime: 'sandbox', 'pod-cidr': '10.244.0.0/24' } });
        const architecture = String.raw`jsonpath={.status.nodeInfo.architecture} {.metadata.labels.kubernetes\.io/arch}`;
        t.equal(await kubectlOutput(cluster, 'get', 'node', guestNodeName, '-o', architecture), 'arm64 arm64');
        const found = await observeOnePod(cluster, image, { memory: '64Mi' });
        t.equal(await kubectlOutput(cluster, 'exec', 'default', '--', 'busybox', 'uname', '-m'), 'aarch64\n');
        for (const process of ['main', 'hook', 'probe', 'exec']) {
          const read = (key: string): string | undefined => found.get(`default ${process} ${key}`);
          const denied = Object.entries({ ...deniedCalls, ...allowedCalls }).filter(([, call]) =>
            read(`syscall:${call}`),
          );
          t.same(Object.fromEntries(denied), deniedCalls, `${process}: the filter has the numbers of arm64`);
          t.same(
            ['mount:/', 'status:Seccomp', 'status:CapEff', 'user-namespace', 'cgroup:memory.max'].map(read),
            ['overlay', '2', '00000000a80425fb', 'Operation not permitted', '67108864'],
            `${process}: it has the image's root, the default capabilities and the pod's limit`,
          );
        }
      },
    );

    await t.test('a store member loads the arm64 build of LevelDB, and accepts a write', async (t) => {
      await startMember(t, guest);
      t.match(await guest.run('cat /proc/$(< /run/member.pid)/maps'), /prebuilds\/linux-arm64\/.*\.node$/m);
      t.match(await etcdctl('put', 'architecture', 'arm64'), { code: 0 });
    });

    await t.test('a store member on arm64 keeps its data across a restart', async (t) => {
      await startMember(t, guest);
      t.equal((await etcdctl('get', 'architecture', '--print-value-only')).stdout, 'arm64\n');
    });
  },
);
