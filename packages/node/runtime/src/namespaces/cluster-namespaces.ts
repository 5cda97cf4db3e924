/**
 * Creates and enters the cluster namespaces: a Linux PID, mount and network namespace, plus a user namespace unless
 * root creates them. Nodes and their pods run inside them. When the namespaces are destroyed, the kernel removes every
 * process, mount and network link in them.
 *
 * The init process of the namespaces reads a pipe whose other end only the owning process holds. When the owner exits,
 * even by `kill -9`, the pipe closes and init exits. Only the cgroup then needs cleaning up (`cluster-cgroup.ts`). If
 * the namespaces must outlive their owner, a keeper process holds the pipes instead (`kept-namespaces.ts`).
 *
 * A kubelet that is alone on its machine creates its own namespaces, and itself runs outside them. The kubelets of a
 * local cluster share namespaces that their supervisor owns (`node-networks.ts`). Each of those kubelets runs in its
 * node's network namespace, and its pods survive if it is killed.
 */
import type { Socket as DatagramSocket } from 'node:dgram';
import { once } from 'node:events';
import { statSync } from 'node:fs';
import { type Server, Socket } from 'node:net';
import type { Writable } from 'node:stream';
import {
  type DialTarget,
  type NetworkAccess,
  OperatingError,
  errorMessageOf,
  ownNetwork,
  readTail,
  systemClock,
} from '@flotilla/base';
import { runProgram, spawn } from '@flotilla/base/child-process';
import {
  type Cgroup,
  createSocketFactory,
  identifyProcess,
  identifyChild,
  isPrivilegedRoot,
  isRunning,
  unshareCommand,
  type ProcessIdentity,
  sharedTaskLimit,
  toolEnvironment,
  type ServiceOptions,
  outsideService,
} from '@flotilla/linux';
import type { EgressOptions } from '@flotilla/network';
import { findClusterCgroup, makeClusterCgroup } from './cluster-cgroup.ts';

/** The Linux namespaces in which a cluster's pods run, from the point of view of one node's runtime. */
export interface ClusterNamespaces extends ServiceOptions {
  /** The process that holds the namespaces. They are entered through its `/proc/PID/ns` files. */
  readonly identity: ProcessIdentity;
  /** Path of the node's network namespace. */
  readonly network: string;
  /** True if the node uses the host network. */
  readonly hasMachineNetwork: boolean;
  /** The parent cgroup of the pods' cgroups. Empty if no cgroup is delegated to this user. */
  readonly cgroup: Cgroup;
  /**
   * Runs a shell script in the node's network namespace, with `args` as $1, $2 and so on.
   * @throws OperatingError `NAMESPACE_COMMAND_FAILED` if the script fails or the namespaces no longer exist
   */
  run(script: string, args: readonly string[]): Promise<void>;
  /** Opens connections into the node's network. */
  readonly access: NetworkAccess;
}

export interface OwnedNamespaces extends ClusterNamespaces {
  /** Listens on a TCP address inside the namespaces. Rejects with Node's own errors, e.g. `EADDRINUSE`. */
  listen(target: DialTarget): Promise<Server>;
  /** Binds a UDP socket to an address inside the namespaces. */
  listenDatagrams(target: DialTarget): Promise<DatagramSocket>;
  /**
   * The pipes that keep the namespaces alive: once no process holds them open, the namespaces and their cgroup are
   * removed. The list is empty if the pipes were handed to a keeper: a process that lets the namespaces outlive this
   * one.
   */
  readonly lifelines: readonly Writable[];
  /**
   * Kills all processes in the Linux namespaces, unless `keepNamespaces` has arranged for the namespaces to outlive
   * this process. It is safe to call more than once.
   */
  close(): Promise<void>;
}

/**
 * The path, in the cluster's mount namespace, of the Perl interpreter that starts containers. It is a read-only bind
 * mount, because a container could otherwise overwrite the binary through /proc/self/exe (CVE-2019-5736).
 */
export const readOnlyPerl = '/run/perl';

/**
 * The script of the namespaces' init process: a shell that reaps orphans while `cat` waits for stdin to close. It
 * mounts a private /run, where `ip netns` stores named network namespaces.
 */
const firstProcess = `set -e
mount -t tmpfs none /run
mkdir /run/netns
: > ${readOnlyPerl}
mount -o bind,ro,nosuid,nodev "$(PATH=/usr/bin:$PATH command -v perl)" ${readOnlyPerl}
ip link set lo up
echo ready
cat
exit`;

/**
 * How long closing waits for the init process. When init exits, the kernel kills the namespaces' other processes, and
 * holds init back until all are reaped. One whose `nsenter` was killed belongs to the machine's own PID 1, which in a
 * container often reaps nothing.
 */
const reapTimeoutMs = 3_000;

export interface NamespacesOptions extends ServiceOptions {
  /** True to use the host network, which only root can do. Default: a new network namespace is created. */
  readonly hasMachineNetwork?: boolean;
  /** The parent of the cluster's cgroup. Default: `delegatedCgroup()`. */
  readonly cgroupParent?: Cgroup | undefined;
}

/**
 * Creates the cluster namespaces. To get an explanation of a failure and a suggested fix, use `tryClusterNamespaces`.
 * @throws OperatingError `NAMESPACES_FAILED` if the namespaces cannot be created
 */
export async function openClusterNamespaces(options: NamespacesOptions = {}): Promise<OwnedNamespaces> {
  const { hasMachineNetwork = false } = options;
  const unshared = [
    ...unshareCommand(),
    ...(hasMachineNetwork ? [] : ['--net']),
    '--mount',
    '--pid',
    '--fork',
    '--kill-child',
    '--mount-proc',
  ];
  // `prlimit` limits the number of processes without needing a cgroup: a user namespace applies its creator's limit to
  // all processes that run in it.
  const limit = `--nproc=${sharedTaskLimit()}:`;
  // Mounts propagate from the host into the namespaces, never the other way.
  const child = spawn('prlimit', [limit, ...unshared, '--propagation=slave', 'sh', '-c', firstProcess], {
    env: toolEnvironment(),
    ...outsideService(options),
    // The init process is detached so that a signal to the owner's process group, such as Ctrl-C, does not reach it.
    detached: true,
    stdio: ['pipe', 'pipe', 'pipe'],
  });
  const exited = new Promise<void>((resolve) => {
    child.once('exit', () => resolve());
    child.once('error', () => resolve());
  });
  const errorOutput = readTail(child.stderr);
  const begins = await Promise.race([once(child.stdout, 'data'), once(child.stdout, 'end')]).catch(errorMessageOf);
  if (child.pid === undefined || begins.length === 0) {
    await exited;
    const silent = child.pid === undefined ? '"prlimit" cannot be started' : '"unshare" failed without a message';
    throw new OperatingError('NAMESPACES_FAILED', (await errorOutput).trim() || `the program ${silent}`);
  }
  const identity = identifyChild(child.pid);
  child.unref();
  for (const stream of child.stdio) if (stream instanceof Socket) stream.unref();
  const cgroup = await makeClusterCgroup(identity, options);
  const namespaces = attachNamespaces(identity, options);
  return {
    ...namespaces,
    cgroup: cgroup?.cgroup ?? [],
    lifelines: [child.stdin, ...(cgroup ? [cgroup.lifeline] : [])],
    async close() {
      await namespaces.close();
      child.ref();
      child.stdin.destroy();
      const late = systemClock.after(reapTimeoutMs, () => child.kill('SIGKILL'));
      await exited;
      late.cancel();
      await cgroup?.remove();
    },
  };
}

/** Attaches to cluster namespaces that already exist. Closing the returned object does not destroy the namespaces. */
export function attachNamespaces(
  identity: ProcessIdentity,
  { hasMachineNetwork = false, leavesService }: NamespacesOptions,
): OwnedNamespaces {
  const network = `/proc/${identity.pid}/ns/net`;
  const sockets = createSocketFactory(enterNamespaces({ identity, network }));
  return {
    identity,
    cgroup: findClusterCgroup(identity),
    network,
    run: (script, args) => runInNamespaces({ identity, network, leavesService }, { script, args }),
    hasMachineNetwork,
    leavesService,
    access: hasMachineNetwork ? ownNetwork : sockets,
    listen: sockets.listen,
    listenDatagrams: sockets.listenDatagrams,
    lifelines: [],
    close: () => Promise.resolve(sockets.close()),
  };
}

/** Returns the path of a node's network namespace, as seen from the host. */
export function nodeNetwork(pid: number, nodeName: string): string {
  return `/proc/${pid}/root/run/netns/${nodeNetworkName(nodeName)}`;
}

/** Returns the path of a pod's network namespace, as seen from the host. */
export function podNetwork({ identity }: ClusterNamespaces, sandboxId: string): string {
  return `/proc/${identity.pid}/root/run/netns/${sandboxId}`;
}

/**
 * Returns the `ip netns` name of a node's network namespace. A pod's network namespace is named after its sandbox ID
 * instead.
 */
export function nodeNetworkName(nodeName: string): string {
  return `node-${nodeName}`;
}

/**
 * Returns the namespaces in which this process was started as a node's kubelet.
 * @param pid the process that holds the namespaces
 * @throws OperatingError `NAMESPACES_FOREIGN` if this process is not in the node's network namespace
 */
export function joinClusterNamespaces(pid: number, nodeName: string): ClusterNamespaces {
  const network = nodeNetwork(pid, nodeName);
  const identity = identifyProcess(pid);
  const isOwn = statSync(network, { throwIfNoEntry: false })?.ino === statSync('/proc/self/ns/net').ino;
  if (!identity || !isOwn) {
    const message = `this process is not in the network namespace of node ${nodeName} (cluster namespaces of process ${pid})`;
    throw new OperatingError('NAMESPACES_FOREIGN', message);
  }
  return {
    identity,
    network,
    run: (script, args) => runInNamespaces({ identity, network }, { script, args }),
    cgroup: findClusterCgroup(identity),
    hasMachineNetwork: false,
    access: ownNetwork,
  };
}

type Place = Pick<ClusterNamespaces, 'identity' | 'network'>;

/**
 * Returns the `nsenter` arguments that enter the cluster's user, mount and PID namespaces, and the network namespace at
 * the path `network`.
 */
export function enterNamespaces({ identity: { pid }, network }: Place): string[] {
  const own = `/proc/${pid}/ns`;
  return [...enterUser(pid), `--mount=${own}/mnt`, `--pid=${own}/pid_for_children`, `--net=${network}`];
}

/**
 * Returns the `nsenter` arguments that enter a network namespace of the cluster but stay in the host's mount and PID
 * namespaces.
 */
export function enterNetwork({ identity: { pid }, network }: Place): string[] {
  return [...enterUser(pid), `--net=${network}`];
}

/**
 * Returns the `nsenter` arguments that enter the cluster's user namespace, or none if this process need not enter it.
 */
export function enterUser(pid: number): string[] {
  return userNamespaceToEnter(pid).flatMap((path) => [`--user=${path}`, '--preserve-credentials']);
}

/**
 * Returns a list with the path of the cluster's user namespace, or an empty list for a privileged root. Real
 * root creates no user namespace, and a process that has already entered the user namespace is privileged in it.
 */
export function userNamespaceToEnter(pid: number): string[] {
  return isPrivilegedRoot() ? [] : [`/proc/${pid}/ns/user`];
}

interface Script {
  readonly script: string;
  readonly args: readonly string[];
}

async function runInNamespaces(place: Place & ServiceOptions, { script, args }: Script): Promise<void> {
  if (!isRunning(place.identity))
    throw new OperatingError('NAMESPACE_COMMAND_FAILED', 'the cluster namespaces no longer exist');
  const argv = ['nsenter', ...enterNamespaces(place), 'sh', '-c', script, 'sh', ...args];
  const { code, stderr } = await runProgram(argv, { env: toolEnvironment(), ...outsideService(place) });
  if (code !== 0)
    throw new OperatingError('NAMESPACE_COMMAND_FAILED', stderr.trim() || `a command exited with code ${code}`);
}

/** Adapts the cluster namespaces to the `gateway` interface that the egress code expects. */
export function toEgressGateway(namespaces: ClusterNamespaces): EgressOptions['gateway'] {
  const { identity, network, access } = namespaces;
  return {
    network,
    enterUser: enterUser(identity.pid),
    run: (script, args) => namespaces.run(script, args),
    dial: access.dial,
  };
}
