/**
 * A containerd of its own for tests: Debian's containerd, runc and CNI plugins, in PID and mount namespaces that end with the
 * test. Pods get addresses of a range that is routed on this machine for so long.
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

const plugins = '/usr/lib/cni';
const needed = ['/usr/bin/containerd', '/usr/sbin/runc', `${plugins}/ptp`, '/usr/bin/umoci', '/usr/bin/skopeo'];
const missing = needed.filter((path) => !existsSync(path));

/** For tests on machines that can't run containerd. CI's can. */
export const withContainerd = { skip: whyNot() };

function whyNot(): string | false {
  if (process.getuid?.() !== 0) return 'containerd needs root';
  return missing.length > 0 && process.env['CI'] !== 'true' && `needs ${missing.join(', ')}`;
}

/** It has a shell, and sleeps by default: pods' networks are held by a container of it, too. */
export const testImage = 'localhost/busybox:test';

/** Programs that `kubectl exec` and `kubectl cp` start without a shell, and a place to write. */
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
  /** An archive of the image. */
  readonly archive: string;
  readonly endpoint: string;
  readonly seccompDirectory: string;
  /** containerd has mounts of its own, and sees later mounts of the machine only here: in the root directory `kubelet`. */
  readonly subPathDirectory: string;
  open(): Promise<NodeRuntime>;
  /** Returns the name of a new image that runs as this user. The image knows `web`, whose number is 101. */
  importImageOf(user: string): Promise<string>;
  importImage(image: RawImage): Promise<void>;
  /** Ends containerd as a crash does, and starts it again. */
  restart(): void;
  /** Ends everything. */
  close(): Promise<void>;
}

const forwarding = '/proc/sys/net/ipv4/ip_forward';

/** Awaits orphans while it awaits the end of its input, and begins containerd anew when that ends. */
const firstProcess = `exec 2>>"$1/log"
mount -t tmpfs none /run
while :; do sh -c 'echo $$ >"$1/pid"; exec containerd --config "$1/config.toml"' sh "$1"; done &
cat
exit`;

/**
 * Executes its arguments without ignoring any real-time signal, as systemd starts containerd. `make` ignores one, and containerd would
 * pass that on to its containers. Only the system call rt_sigaction itself can reset it.
 */
const resetSignals = `my $default = "\\0" x 32; syscall(${process.arch === 'arm64' ? 134 : 13}, $_, $default, 0, 8) for 32 .. 64; exec @ARGV`;

/** runc passes process IDs to systemd, so both need the same PID namespace. */
const besideSystemd = 'containerd --config "$1/config.toml" 2>>"$1/log" & cat; kill $!; wait';

/** Writes containerd's settings into `directory`, which also gets its state, and an archive of {@link testImage}. */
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

/** @param sharesNamespaces containerd runs in the caller's namespaces, which must be the test's own */
export async function startContainerd({ systemdCgroup = false, sharesNamespaces = false } = {}): Promise<Containerd> {
  const directory = mkdtempSync(join(tmpdir(), 'flotilla-containerd-'));
  // The root of a pod with its own users must be able to reach its root file system.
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
 * Removes the cgroups of the pods that were left running, and their parent if it has no others. The containerd of another test file
 * shares that parent, and its start of a container would fail if a new and still empty cgroup were removed.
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
