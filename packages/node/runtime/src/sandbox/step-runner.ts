/**
 * Runs the RUN instructions of an image build. Each runs in a container like that of a pod with the default security
 * context, with the same init program, namespaces, masked paths, capabilities, seccomp filter and process limit.
 */
import { chmodSync, closeSync, openSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Readable } from 'node:stream';
import { type ResolverSettings, allEnded, assert, markHandled } from '@flotilla/base';
import { type StdioOptions, spawn } from '@flotilla/base/child-process';
import type { ContainerConfig, Mount, PodSandboxConfig } from '@flotilla/cri';
import { childCgroup, createParentCgroup, userNamespaceOf } from '@flotilla/linux';
import type { RunStep, StepMount, StepRunner } from '@flotilla/oci/build';
import { type OwnedNamespaces, enterNamespaces, podNetwork } from '../namespaces/cluster-namespaces.ts';
import { defaultPodMaxPids, podLimits, writeLimits } from '../pod-cgroup.ts';
import { containerCgroup } from '../process/container-cgroup.ts';
import { programStarted } from '../process/container-process.ts';
import type { Program } from '../process/isolation.ts';
import { spawnPiped } from '../stdio/piped-command.ts';
import { PipePool } from '../stdio/pipes.ts';
import { firstProgram } from './container/container-program.ts';
import { keepImage, overlayUpperDirectory } from './container/image-root.ts';
import { ownerListPath } from './init/process-steps.ts';
import { type PodLink, addPodLink, openNodeNetwork } from './pod/pod-network.ts';

export interface StepRunnerOptions extends Pick<PodLink, 'address' | 'router'> {
  /** The Linux namespaces that were created for this build. The runner closes them when it is closed. */
  readonly namespaces: OwnedNamespaces;
  /**
   * Sets up internet access for the build's namespaces, and returns the DNS settings. It is called before the first
   * step that uses the network.
   */
  connect(): Promise<ResolverSettings>;
}

const hostname = 'build';
const lineMaxLength = 16 << 10;
/** The names of the build's two network namespaces, for steps with and without network access. */
const networks = { online: 'online', offline: 'offline' };

export function createStepRunner({ namespaces, address, router, connect }: StepRunnerOptions): StepRunner {
  const users = userNamespaceOf(namespaces.identity);
  const { hasOtherUsers } = users;
  const pipes = new PipePool();
  let online: Promise<ResolverSettings> | undefined;
  let offline: Promise<void> | undefined;
  let count = 0;

  const openNetwork = async (hasNetwork: boolean): Promise<ResolverSettings> => {
    if (hasNetwork) return (online ??= goOnline());
    await (offline ??= namespaces.run('ip netns add "$1" && ip -netns "$1" link set lo up', [networks.offline]));
    return { servers: [], searches: [], options: [] };
  };

  const goOnline = async (): Promise<ResolverSettings> => {
    await openNodeNetwork(namespaces, router);
    const connecting = connect();
    await allEnded([connecting, addPodLink(namespaces, { id: networks.online, address, router, ipv6: undefined })]);
    return connecting;
  };

  /**
   * Prepares the source of one RUN mount. Files and tmpfs mounts are created in the private /run of the build's
   * namespaces, which is in memory and disappears with them.
   */
  const provide = async (mount: StepMount, path: string): Promise<Mount> => {
    const at = { container_path: mount.target };
    if (mount.type === 'bind') return { ...at, host_path: mount.source, readonly: mount.isReadOnly };
    if (mount.type === 'tmpfs') {
      await namespaces.run('mkdir "$1" && mount -t tmpfs -o "size=$2" tmpfs "$1"', [path, mount.size ?? '50%']);
    } else {
      const outside = `/proc/${namespaces.identity.pid}/root${path}`;
      writeFileSync(outside, mount.bytes, { mode: 0o600 });
      chmodSync(outside, mount.mode);
      if (hasOtherUsers && mount.uid + mount.gid > 0)
        await namespaces.run('chown "$1" "$2"', [`+${mount.uid}:+${mount.gid}`, path]);
    }
    // `is_sub_path` keeps the path from being resolved on the host, where it does not exist.
    return { ...at, host_path: path, readonly: mount.type === 'file', is_sub_path: true };
  };

  const prepare = async (step: RunStep, id: string): Promise<Program> => {
    const { directory, layers, hasNetwork, user } = step;
    if (hasOtherUsers) users.checkIds([user.uid, user.gid, ...user.groups]);
    const dns = await openNetwork(hasNetwork);
    const mounts = [writeHosts(directory, hasNetwork ? address : '127.0.1.1')];
    if (step.ownerList !== undefined)
      mounts.push({ container_path: ownerListPath, host_path: step.ownerList, readonly: false });
    for (const mount of step.mounts) mounts.push(await provide(mount, `/run/${id}-${mounts.length}`));
    const config = containerConfig(step, mounts);
    const pod = {
      id,
      createdAtMs: 0,
      config: podConfig(dns),
      address,
      ownAddress: true,
      state: 'ready',
      epoch: '',
    } as const;
    const podCgroup = childCgroup(namespaces.cgroup, id);
    createParentCgroup(podCgroup);
    writeLimits(podCgroup, podLimits(pod.config, defaultPodMaxPids));
    const cgroup = containerCgroup(podCgroup, 'container');
    cgroup.limit({});
    keepImage(directory, { layers, canOverlay: true, volumes: [] });
    const network = podNetwork(namespaces, hasNetwork ? networks.online : networks.offline);
    const enter = enterNamespaces({ ...namespaces, network });
    const options = { enter, hasOtherUsers, sharedPids: undefined, controllers: cgroup.controllers, isBuildStep: true };
    return cgroup.enter(firstProgram({ config, directory, marker: id, pod, covered: [] }, options));
  };

  return {
    users,
    async run(step) {
      const program = await prepare(step, `step-${(count += 1)}`);
      const abort = (): void => markHandled(namespaces.close());
      step.signal.throwIfAborted();
      step.signal.addEventListener('abort', abort);
      try {
        return { exitCode: await runToEnd(program, pipes, step.log), upper: overlayUpperDirectory(step.directory) };
      } finally {
        step.signal.removeEventListener('abort', abort);
      }
    },
    close() {
      pipes.close();
      return namespaces.close();
    },
  };
}

/**
 * Runs a build step's container, logs its output and returns its exit code. By then the kernel has killed any processes
 * that the command left running.
 */
async function runToEnd({ file, args, launch }: Program, pipes: PipePool, log: RunStep['log']): Promise<number> {
  const discard = openSync('/dev/null', 'w');
  const { child, stdout, stderr, exited, drained } = await spawnPiped(
    (stdio) => {
      assert(Array.isArray(stdio), 'the streams are a list');
      // The descriptor layout matches that of `spawnWaiter`, with the exit code file replaced by /dev/null.
      const descriptors: StdioOptions = [...stdio, 'pipe', 'ignore', 'ignore', 'ignore', discard];
      return spawn(file, args, { ...launch, detached: true, stdio: descriptors });
    },
    { pipes, hasStdin: false },
  ).finally(() => closeSync(discard));
  for (const input of [stdout, stderr]) logLines(input, log);
  // If the spawn failed, for example because file descriptors ran out, the child has no streams to read, and `exited`
  // rejects with the reason.
  await allEnded([child.pid !== undefined && programStarted(child.stdio[3]), exited, drained]);
  return exited;
}

/**
 * Passes each line of a stream to `log`. Unlike `readline`, it splits a line that exceeds `lineMaxLength` instead of
 * buffering it without limit.
 */
function logLines(input: Readable, log: RunStep['log']): void {
  let rest = '';
  input.setEncoding('utf8');
  input.on('data', (text: string) => {
    const lines = (rest + text).split(/\r\n|\n|\r(?!$)/);
    rest = lines.pop() ?? '';
    for (const line of lines) log(line);
    if (rest.length <= lineMaxLength) return;
    log(rest);
    rest = '';
  });
  input.on('end', () => void (rest !== '' && log(rest)));
}

function writeHosts(directory: string, address: string): Mount {
  const path = join(directory, 'hosts');
  writeFileSync(path, `127.0.0.1\tlocalhost\n::1\tlocalhost ip6-localhost ip6-loopback\n${address}\t${hostname}\n`);
  chmodSync(path, 0o644);
  return { container_path: '/etc/hosts', host_path: path, readonly: false };
}

function podConfig(dns: ResolverSettings): PodSandboxConfig {
  const metadata = { name: hostname, uid: hostname, namespace: hostname, attempt: 0 };
  return { metadata, hostname, dns_config: dns, log_directory: '', port_mappings: [], labels: {}, annotations: {} };
}

function containerConfig({ argv, environment, user, workingDirectory }: RunStep, mounts: Mount[]): ContainerConfig {
  const ids = { run_as_user: { value: user.uid }, run_as_group: { value: user.gid }, supplemental_groups: user.groups };
  return {
    metadata: { name: hostname, attempt: 0 },
    image: { image: '' },
    command: argv,
    args: [],
    working_dir: workingDirectory,
    envs: [...environment].map(([key, value]) => ({ key, value })),
    mounts,
    labels: {},
    annotations: {},
    log_path: '',
    linux: { security_context: ids },
  };
}
