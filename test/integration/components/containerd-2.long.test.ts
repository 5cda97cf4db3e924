/**
 * Tests user namespaces for pods on containerd 2. CI has containerd 1.6, on which the kubelet's
 * `machine-node.long.test.ts` tests that such pods are rejected.
 */
import { chownSync, mkdirSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { fullSizeOnly } from '@flotilla/base/test/support/test-run';
import { main, openKubelet } from '@flotilla/kubelet/test/support/kubelet-bench';
import { runPod, withHostPaths } from '@flotilla/kubelet/test/support/pod-output';
import { startContainerd, testImage, withContainerd } from '@flotilla/runtime/test/support/containerd-bench';
import t from 'tap';
import { programPath, skipWithout } from '../../support/programs.ts';

const skip = fullSizeOnly.skip || withContainerd.skip || skipWithout('containerd') || skipWithout('runc');

await t.test('pods with hostUsers: false run in their own user namespace on containerd 2', { skip }, async (t) => {
  const directories = [programPath('containerd'), programPath('runc')].map((tool) => join(tool, 'bin'));
  process.env['PATH'] = [...directories, process.env['PATH']].join(':');
  const containerd = await startContainerd();
  t.teardown(() => containerd.close());
  const runtime = await containerd.open();
  const bench = await openKubelet(t, { openRuntime: () => Promise.resolve(runtime) });
  t.match((await runtime.containers.version()).runtime_version, /^v?2\./);

  const volume = join(containerd.directory, 'volume');
  mkdirSync(volume, { mode: 0o700 });
  writeFileSync(join(volume, 'old'), '');
  chownSync(join(volume, 'old'), 7, 8);
  const run = (name: string, script: string): Promise<string> => {
    const securityContext = { capabilities: { add: ['SYS_ADMIN', 'NET_ADMIN'] } };
    const container = main(['sh', '-ec', script], { image: testImage, securityContext });
    return runPod(bench, name, { hostUsers: false, ...withHostPaths(container, { '/volume': volume }) });
  };

  await t.test('each pod with hostUsers: false gets its own range of 65,536 user ids', async (t) => {
    const maps = [await run('one', 'cat /proc/self/uid_map'), await run('two', 'cat /proc/self/uid_map')];
    for (const map of maps) t.match(map, /^ *0 +\d{10} +65536\n$/);
    const [one = 0, two = 0] = maps.map((map) => Number(map.trim().split(/ +/)[1]));
    t.ok(Math.abs(one - two) >= 65_536);
  });

  await t.test("files have the same owners inside a pod with a user namespace as on the host's disk", async (t) => {
    const script = 'touch /file /volume/new; stat -c %u:%g /bin/busybox /file /volume/old';
    t.equal(await run('owners', script), '0:0\n0:0\n7:8\n');
    t.match(statSync(join(volume, 'new')), { uid: 0, gid: 0 });
  });

  await t.test(
    'the capabilities of a pod with a user namespace apply inside its namespaces, but not on the host',
    async (t) => {
      const script = `hostname other; busybox mount -t tmpfs none /tmp; busybox ip link set lo mtu 1500; echo allowed
      mknod /tmp/disk b 7 0 2>&- || echo refused`;
      t.equal(await run('capable', script), 'allowed\nrefused\n');
    },
  );
});
