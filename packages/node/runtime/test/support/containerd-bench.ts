/**
 * Runs a private containerd for tests, using Debian's containerd, runc and CNI plugins. It runs in PID and mount
 * namespaces that are destroyed when the test ends. Pods get addresses from a range that is routed on this machine for
 * the duration of the test.
 */
import { execFileSync, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { chmodSync, existsSync, mkdirSync, mkdtempSync, readFileSync, readdirSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { silentLogger, systemClock } from '@flotilla/base';
import type { NodeRuntime } from '@flotilla/cri';
import {
  readProcessCgroup,
  childCgroup,
  childCgroupNames,
  hasSystemd,
  removeCgroup,
  removeTree,
} from '@flotilla/linux';
import { openContainerdRuntime } from '@flotilla/runtime';
import {
  type LayerEntry,
  type RawImage,
  buildImage,
  busyboxEntries,
  copyImage,
  writeImageArchive,
} from '@flotilla/oci/test/support/image-bench';
import { machineHas } from '@flotilla/base/test/support/machine-abilities';

const plugins = '/usr/lib/cni';
const needed = ['/usr/bin/containerd', '/usr/sbin/runc', `${plugins}/ptp`, '/usr/bin/umoci', '/usr/bin/skopeo'];
const missing = needed.filter((path) => !existsSync(path));

/** Test options that skip a test if this machine cannot run containerd. CI machines can run it. */
export const withContainerd = { skip: whyNot() };

function whyNot(): string | false {
  if (!machineHas('other users') || !machineHas('the right to mount')) return 'containerd needs root';
  return missing.length > 0 && process.env['CI'] !== 'true' && `needs ${missing.join(', ')}`;
}

/** The name of the test image, which has a shell and sleeps by default. It also serves as containerd's pause image. */
export const testImage = 'localhost/busybox:test';

/**
 * Extra layer entries for the test image: the programs that `kubectl exec` and `kubectl cp` run without a shell, and a
 * writable /tmp.
 */
const moreEntries: readonly LayerEntry[] = [
  ...['grep', 'hostname', 'tar', 'test', 'true'].map((name): LayerEntry => ({
    name: `bin/${name}`,
    type: 'symlink',
    linkname: 'busybox',
  })),
  { name: 'tmp/', mode: 0o1777 },
];

export interface Containerd {
  readonly directory: string;
  /** The path of an archive of the test image. */
  readonly archive: string;
  readonly endpoint: string;
  readonly seccompDirectory: string;
  /**
   * The directory for `subPath` bind mounts, below the kubelet's root directory `kubelet`. containerd runs in a
   * separate mount namespace, and this is the only place where it sees mounts that the host creates later.
   */
  readonly subPathDirectory: string;
  open(): Promise<NodeRuntime>;
  /**
   * Imports a new image that runs as the given user, and returns its name. The image's /etc/passwd has the user `web`
   * with uid 101.
   */
  importImageOf(user: string): Promise<string>;
  importImage(image: RawImage): Promise<void>;
  /** Kills containerd to simulate a crash, and starts it again. */
  restart(): void;
  /** Stops containerd and its pods, and removes their state. */
  close(): Promise<void>;
}

const forwarding = '/proc/sys/net/ipv4/ip_forward';

/**
 * The init script of containerd's PID namespace. It restarts containerd whenever containerd exits, reaps orphans, and
 * exits when its own stdin closes.
 */
const firstProcess = `exec 2>>"$1/log"
mount -t tmpfs none /run
while :; do sh -c 'echo $$ >"$1/pid"; exec containerd --config "$1/config.toml"' sh "$1"; done &
cat
exit`;

/**
 * A Perl script that resets all real-time signals to their default action, as systemd does for containerd, and then
 * executes its arguments. `make` sets one such signal to be ignored, and containerd and its containers would inherit
 * that setting. Only the raw rt_sigaction system call can reset that signal.
 */
const resetSignals = `my $default = "\\0" x 32; syscall(${process.arch === 'arm64' ? 134 : 13}, $_, $default, 0, 8) for 32 .. 64; exec @ARGV`;

/**
 * A script that runs containerd in the caller's namespaces until stdin closes. The systemd cgroup driver needs this,
 * because runc passes PIDs to systemd and so must share its PID namespace.
 */
const besideSystemd = 'containerd --config "$1/config.toml" 2>>"$1/log" & cat; kill $!; wait';

/**
 * Writes containerd's configuration and an archive of {@link testImage} into `directory`, where containerd will also
 * store its state.
 */
export async function prepareContainerd(
  directory: string,
  { systemdCgroup }: { readonly systemdCgroup: boolean },
): Promise<Readonly<Record<'archive' | 'configFile' | 'socket', string>>> {
  const archive = join(directory, 'image.tar');
  const recipe = {
    layers: [[...busyboxEntries(), ...moreEntries]],
    config: [['entrypoint', '/bin/sleep'] as const, ['entrypoint', '1000000000'] as const],
  };
  await copyImage(await buildImage(directory, 'busybox', recipe), `oci-archive:${archive}:${testImage}`);
  writeSettings(directory, systemdCgroup);
  return { archive, configFile: join(directory, 'config.toml'), socket: join(directory, 'containerd.sock') };
}

/**
 * Starts a private containerd, and imports the test image into it.
 * @param sharesNamespaces true to run containerd in the caller's namespaces, which the test must have created for
 *   itself
 */
export async function startContainerd({ systemdCgroup = false, sharesNamespaces = false } = {}): Promise<Containerd> {
  const directory = mkdtempSync(join(tmpdir(), 'flotilla-containerd-'));
  // The directory must be traversable by other users, so that the root user of a pod with `hostUsers: false` can reach
  // its root file system.
  chmodSync(directory, 0o711);
  const couldForward = readFileSync(forwarding, 'utf8');
  const { archive, socket } = await prepareContainerd(directory, { systemdCgroup });
  const subPathDirectory = join(directory, 'kubelet', 'sub-paths');
  mkdirSync(subPathDirectory, { recursive: true });
  execFileSync('mount', ['--bind', '--make-shared', subPathDirectory, subPathDirectory]);
  const unmount = (): void => void spawnSync('umount', ['--lazy', subPathDirectory]);
  process.once('exit', unmount);
  const namespaces = ['--mount', '--propagation=slave', '--pid', '--fork', '--kill-child', '--mount-proc'];
  const command =
    sharesNamespaces || (systemdCgroup && hasSystemd())
      ? ['sh', '-c', besideSystemd]
      : [...namespaces, 'sh', '-c', firstProcess];
  const child = spawn('perl', ['-e', resetSignals, 'unshare', ...command, 'sh', directory], {
    stdio: ['pipe', 'ignore', 'ignore'],
    detached: true,
  });
  const ctr = ['--address', socket, '--namespace', 'k8s.io'];
  while (spawnSync('ctr', [...ctr, 'images', 'import', archive]).status !== 0) {
    if (child.exitCode !== null) throw new Error(readFileSync(join(directory, 'log'), 'utf8'));
  }
  const endpoint = `unix://${socket}`;
  const seccompDirectory = join(directory, 'seccomp');
  return {
    directory,
    archive,
    endpoint,
    seccompDirectory,
    subPathDirectory,
    open: () =>
      openContainerdRuntime({
        endpoint,
        seccompDirectory,
        subPathDirectory,
        importDirectory: join(directory, 'imports'),
        nodeAddress: '127.0.0.1',
        podCidr: undefined,
        clock: systemClock,
        logger: silentLogger,
      }),
    async importImageOf(user) {
      const [name, file] = [`localhost/user:${user}`, join(directory, `user-${user}.tar`)];
      const users = [{ name: 'etc/' }, { name: 'etc/passwd', text: 'web:x:101:102::/:/bin/sh\n' }];
      const image = await buildImage(directory, `user-${user}`, {
        layers: [[...busyboxEntries(), ...moreEntries], users],
        config: [['user', user]],
      });
      await copyImage(image, `oci-archive:${file}:${name}`);
      execFileSync('ctr', [...ctr, 'images', 'import', file]);
      return name;
    },
    async importImage(image) {
      const file = join(directory, 'raw.tar');
      await writeImageArchive(file, [image]);
      execFileSync('ctr', [...ctr, 'images', 'import', file]);
    },
    restart() {
      const pid = readFileSync(join(directory, 'pid'), 'utf8').trim();
      spawnSync('nsenter', [`--pid=/proc/${child.pid}/ns/pid_for_children`, 'kill', '-9', pid]);
    },
    async close() {
      child.stdin.end();
      await once(child, 'exit');
      process.off('exit', unmount);
      unmount();
      writeFileSync(forwarding, couldForward);
      removeGroups(directory);
      await removeTree(directory);
    },
  };
}

function writeSettings(directory: string, systemdCgroup: boolean): void {
  const settings = `version = 2
root = "${directory}/root"
state = "${directory}/state"
[grpc]
  address = "${directory}/containerd.sock"
[plugins."io.containerd.internal.v1.opt"]
  path = "${directory}/opt"
[plugins."io.containerd.grpc.v1.cri"]
  sandbox_image = "${testImage}"
  restrict_oom_score_adj = true
  [plugins."io.containerd.grpc.v1.cri".cni]
    bin_dir = "${plugins}"
    conf_dir = "${directory}/net.d"
  [plugins."io.containerd.grpc.v1.cri".containerd.runtimes.runc]
    runtime_type = "io.containerd.runc.v2"
    options = { SystemdCgroup = ${systemdCgroup} }
`;
  writeFileSync(join(directory, 'config.toml'), settings);
  const subnet = `10.${64 + (process.pid % 64)}.${(process.pid >>> 6) % 256}.0/24`;
  const ipam = {
    type: 'host-local',
    dataDir: join(directory, 'addresses'),
    ranges: [[{ subnet }]],
    routes: [{ dst: '0.0.0.0/0' }],
  };
  const network = { cniVersion: '1.0.0', name: 'test', plugins: [{ type: 'ptp', ipam }] };
  mkdirSync(join(directory, 'net.d'));
  writeFileSync(join(directory, 'net.d', 'test.conflist'), JSON.stringify(network));
}

/**
 * Removes the cgroups of the pods that this containerd left running, and the parent cgroup if it is then empty. Other
 * cgroups are left alone, because the containerd of another test file shares the parent, and would fail to start a
 * container if its new, still empty cgroup were removed.
 */
function removeGroups(stateRoot: string): void {
  const tasks = join(stateRoot, 'state/io.containerd.runtime.v2.task/k8s.io');
  const ownIds = existsSync(tasks) ? readdirSync(tasks) : [];
  const top = readProcessCgroup('self').map((directory) => ({ ...directory, path: directory.mountPoint }));
  const parent = childCgroup(top, 'k8s.io');
  for (const pod of childCgroupNames(parent).map((name) => childCgroup(parent, name))) {
    if (childCgroupNames(pod).some((id) => ownIds.includes(id))) removeCgroup(pod);
  }
  if (childCgroupNames(parent).length === 0) removeCgroup(parent);
}
