/**
 * A world: a process, mount and network namespace, with a user namespace unless root makes it. Nodes and their pods live in it, and when
 * it ends, the kernel ends every process, mount and link in it.
 *
 * The world's first process reads a pipe whose other end only the owner holds. Whatever ends the owner, `kill -9` included, closes that
 * pipe, and with it the world. Only the world's cgroup has to be removed then (`world-cgroup.ts`). A world that is to outlive its owner gets a
 * keeper, which holds the pipes instead (`kept-world.ts`).
 *
 * A kubelet on a machine of its own owns the world of its pods, and is outside. The kubelets of a cluster on one machine share a world
 * that their supervisor owns (`world-nodes.ts`); each runs in the network of its node, and a killed one takes no pod with it.
 */
import type { Socket as DatagramSocket } from 'node:dgram';
import { once } from 'node:events';
import { statSync } from 'node:fs';
import { type Server, Socket } from 'node:net';
import type { Writable } from 'node:stream';
import { text } from 'node:stream/consumers';
import { type DialTarget, type NetworkAccess, OperatingError, messageOf, ownNetwork } from '@flotilla/base';
import { runProgram, spawn } from '@flotilla/base/child-process';
import {
  createSocketFactory,
  identify,
  identifyChild,
  isRunning,
  newUserNamespaceArgs,
  type ProcessIdentity,
  toolEnvironment,
} from '@flotilla/linux';
import { findClusterCgroup, makeClusterCgroup } from './cluster-cgroup.ts';

/** A world as the runtime of a node sees it. */
export interface ClusterNamespaces {
  /** The process whose namespaces these are. */
  readonly identity: ProcessIdentity;
  /** Path of the node's network namespace. */
  readonly network: string;
  /** The node's network is the machine's own. */
  readonly hasMachineNetwork: boolean;
  /** Directory of the cgroup that holds those of the containers. Undefined where the machine gives none. */
  readonly cgroup: string | undefined;
  /** Runs a program of `sh` in the node's network; it finds `args` in $1, $2 and so on. @throws OperatingError `NAMESPACE_COMMAND_FAILED` */
  run(script: string, args: readonly string[]): Promise<void>;
  /** Connections into the node's network. */
  readonly access: NetworkAccess;
}

export interface OwnedNamespaces extends ClusterNamespaces {
  /** A listener in the world's network whose connections come to this process. Rejects with Node's own errors, e.g. code `EADDRINUSE`. */
  listen(target: DialTarget): Promise<Server>;
  /** A UDP socket at an address of the world's network. */
  listenDatagrams(target: DialTarget): Promise<DatagramSocket>;
  /** The world and its cgroup end when no process holds these pipes any more. Empty for a world that a keeper holds. */
  readonly lifelines: readonly Writable[];
  /** Ends everything in it, unless a keeper holds it. Idempotent. */
  close(): Promise<void>;
}

/**
 * Orphans of the world become children of its first process, a shell that reaps them while it waits for `cat`.
 * `ip netns` keeps its names below /run, which the world has for itself.
 */
const firstProcess = `set -e
mount -t tmpfs none /run
mkdir /run/netns
ip link set lo up
echo ready
cat
exit`;

export interface NamespacesOptions {
  /** For root only. Default: the world has a network of its own. */
  readonly hasMachineNetwork?: boolean;
  /** Directory of the cgroup in which the world makes its own. Default: the highest that the user may write to and that can limit memory. */
  readonly cgroupParent?: string | undefined;
}

/** @throws OperatingError `NAMESPACES_FAILED`; see `tryClusterNamespaces` for why, and what would help */
export async function openClusterNamespaces({
  hasMachineNetwork = false,
  cgroupParent,
}: NamespacesOptions = {}): Promise<OwnedNamespaces> {
  const unshared = [
    ...newUserNamespaceArgs(),
    ...(hasMachineNetwork ? [] : ['--net']),
    '--mount',
    '--pid',
    '--fork',
    '--kill-child',
    '--mount-proc',
  ];
  // Later mounts of the machine reach the world; those of the world never reach the machine.
  const child = spawn('unshare', [...unshared, '--propagation=slave', 'sh', '-c', firstProcess], {
    env: toolEnvironment(),
    // A signal to the owner's process group, such as Ctrl-C, must not reach the world.
    detached: true,
    stdio: ['pipe', 'pipe', 'pipe'],
  });
  const exited = new Promise<void>((resolve) => {
    child.once('exit', () => resolve());
    child.once('error', () => resolve());
  });
  const complaint = text(child.stderr);
  const begins = await Promise.race([once(child.stdout, 'data'), once(child.stdout, 'end')]).catch(messageOf);
  if (child.pid === undefined || begins.length === 0) {
    await exited;
    throw new OperatingError(
      'NAMESPACES_FAILED',
      (await complaint).trim() || 'the program "unshare" cannot be started',
    );
  }
  const identity = identifyChild(child.pid);
  child.unref();
  for (const stream of child.stdio) if (stream instanceof Socket) stream.unref();
  const cgroup = await makeClusterCgroup(identity, cgroupParent);
  const namespaces = attachNamespaces(identity);
  return {
    ...namespaces,
    ...(hasMachineNetwork && { hasMachineNetwork, access: ownNetwork }),
    cgroup: cgroup?.path,
    lifelines: [child.stdin, ...(cgroup ? [cgroup.lifeline] : [])],
    async close() {
      await namespaces.close();
      child.ref();
      child.stdin.destroy();
      await exited;
      await cgroup?.remove();
    },
  };
}

/** Connects to a running world that has its own network. Closing the result leaves the world running. */
export function attachNamespaces(identity: ProcessIdentity): OwnedNamespaces {
  const network = `/proc/${identity.pid}/ns/net`;
  const sockets = createSocketFactory(enterNamespaces({ identity, network }));
  return {
    identity,
    cgroup: findClusterCgroup(identity),
    network,
    run: (script, args) => runInNamespaces({ identity, network }, { script, args }),
    hasMachineNetwork: false,
    access: sockets,
    listen: sockets.listen,
    listenDatagrams: sockets.listenDatagrams,
    lifelines: [],
    close: () => Promise.resolve(sockets.close()),
  };
}

/** Path of the network of a world's node, as seen from outside the world. */
export function nodeNetwork(pid: number, nodeName: string): string {
  return `/proc/${pid}/root/run/netns/${nodeNetworkName(nodeName)}`;
}

/** Path of a pod's network, as seen from outside the world. */
export function podNetwork({ identity }: ClusterNamespaces, sandboxId: string): string {
  return `/proc/${identity.pid}/root/run/netns/${sandboxId}`;
}

/** The name by which `ip netns` knows it in the world; the networks of pods have their sandbox's id. */
export function nodeNetworkName(nodeName: string): string {
  return `node-${nodeName}`;
}

/**
 * The world that this process was started in, as the agent of a node there. @param pid the world's first process
 * @throws OperatingError `NAMESPACES_FOREIGN` when this process is not in the node's network
 */
export function joinClusterNamespaces(pid: number, nodeName: string): ClusterNamespaces {
  const network = nodeNetwork(pid, nodeName);
  const identity = identify(pid);
  const isOwn = statSync(network, { throwIfNoEntry: false })?.ino === statSync('/proc/self/ns/net').ino;
  if (!identity || !isOwn) {
    const message = `this process is not in the network that node ${nodeName} has in the namespaces of process ${pid}`;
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

/** The arguments of `nsenter` for processes that belong to the world; `network` is the path of a network namespace. */
export function enterNamespaces({ identity: { pid }, network }: Place): string[] {
  const own = `/proc/${pid}/ns`;
  return [...enterUser(pid), `--mount=${own}/mnt`, `--pid=${own}/pid_for_children`, `--net=${network}`];
}

/** The arguments of `nsenter` for a process of the machine, with its files, that sees a network of the world as the machine's. */
export function enterNetwork({ identity: { pid }, network }: Place): string[] {
  return [...enterUser(pid), `--net=${network}`];
}

/** The arguments of `nsenter` for processes beside the container whose first process is `pid`. */
export function enterContainer(namespaces: ProcessIdentity, pid: number): string[] {
  const unshared = { mount: 'mnt', uts: 'uts', ipc: 'ipc', cgroup: 'cgroup', net: 'net', pid: 'pid' };
  const paths = Object.entries(unshared).map(([flag, name]) => `--${flag}=/proc/${pid}/ns/${name}`);
  return [...enterUser(namespaces.pid), ...paths];
}

/**
 * The arguments that enter the world's user namespace. Root needs none: root's worlds use the machine's users, and a
 * process that joined a world is already root there.
 */
function enterUser(pid: number): string[] {
  return process.getuid?.() === 0 ? [] : [`--user=/proc/${pid}/ns/user`, '--preserve-credentials'];
}

interface Script {
  readonly script: string;
  readonly args: readonly string[];
}

async function runInNamespaces(place: Place, { script, args }: Script): Promise<void> {
  if (!isRunning(place.identity))
    throw new OperatingError('NAMESPACE_COMMAND_FAILED', 'the world of the pods has ended');
  const argv = ['nsenter', ...enterNamespaces(place), 'sh', '-c', script, 'sh', ...args];
  const { code, stderr } = await runProgram(argv, { env: toolEnvironment() });
  if (code !== 0) throw new OperatingError('NAMESPACE_COMMAND_FAILED', stderr.trim() || `a command ended with ${code}`);
}
