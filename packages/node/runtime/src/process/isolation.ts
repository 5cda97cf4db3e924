/**
 * Defines the interface between the shared container lifecycle and the two ways to run a container: directly on the
 * host (`machine.ts`) or in Linux namespaces (`../sandbox/`). Records, logs, events and the lifecycle are the same for
 * both, and are implemented in this folder.
 */
import type { ContainerConfig, LinuxContainerResources, PodSandboxConfig } from '@flotilla/cri';
import { type ProcessIdentity, listDescendants, mountNamespacePeers } from '@flotilla/linux';
import type { ContainerCgroup } from './container-cgroup.ts';
import type { ContainerRecord, SandboxRecord } from './container-record.ts';

export interface Isolation {
  /** The name of the runtime, which CRI reports as `runtime_name`. */
  readonly name: string;
  /**
   * Identifies the environment that all pods depend on, such as the current boot of the machine. A sandbox that was
   * created in another epoch no longer exists.
   */
  readonly epoch: string;
  openPod(id: string, config: PodSandboxConfig): Promise<PodAddress>;
  /** Reserves the IP of a sandbox that an earlier runtime created. */
  holdPod(pod: SandboxRecord): void;
  closePod(pod: SandboxRecord): Promise<void>;
  /** Changes the limits that a pod's containers share. The method is absent if pods have no cgroup. */
  resizePod?(id: string, resources: LinuxContainerResources): Promise<void>;
  /**
   * Cleans up a sandbox that an earlier runtime was creating or removing when it was killed. An implementation omits
   * this method if it cannot leave anything behind.
   */
  sweepPod?(id: string): Promise<void>;
  /**
   * Fills the already created directory of a new container, and returns the container's completed config.
   * @throws OperatingError `INVALID_CONTAINER` if the container cannot be run with this config
   */
  prepare(container: Omit<ContainerContext, 'marker'>): Promise<ContainerConfig>;
  /**
   * Returns the program to spawn in order to start the container. It becomes the parent shell that waits for the
   * container's main process (`waiter.ts`). That shell's child sets up the container and reports on descriptor 3: a NUL
   * byte when the container's program starts, or else an error message.
   * @throws OperatingError `INVALID_CONTAINER` if the container cannot be run with this config
   */
  firstProgram(context: ContainerContext, cgroup: ContainerCgroup | undefined): Program;
  /**
   * Called right after the container's waiter (the parent shell of its main process) was spawned, and again when the
   * container's program has started.
   */
  spawned?(pid: number, config: ContainerConfig): void;
  /**
   * Returns the program to spawn in order to run a command in a running container. `leader` is the parent of the
   * container's main process.
   * @throws OperatingError `INVALID_CONTAINER` if the command cannot be run
   */
  programForExec(context: ContainerContext, command: Command, leader: ProcessIdentity): Program;
  /** Called when a running container's resources have changed. */
  resized?(context: ContainerContext): void;
  /** Returns the container's cgroup. If the method is absent or returns undefined, the container has no cgroup. */
  cgroupOf?(container: ContainerRecord, pod?: SandboxRecord): ContainerCgroup | undefined;
  /**
   * Returns the PID of the container's first process inside its namespaces. The method is absent if containers have no
   * namespaces.
   */
  initOf?(leader: ProcessIdentity, pod: SandboxRecord): number | undefined;
  /**
   * The `nsenter` arguments that enter the cluster's user namespace. A process that is not root needs them to enter any
   * namespace of a container. Default: none.
   */
  readonly enterUser?: readonly string[];
  /** Sends a stop or kill signal to the container. */
  signal(leader: ProcessIdentity, signal: NodeJS.Signals | number, pod: SandboxRecord): void;
}

export type FindProcesses = (leader: ProcessIdentity, pod: SandboxRecord) => readonly number[];

/**
 * Returns a function that lists the PIDs of a container. All calls share one snapshot of the process table. In the
 * sandbox runtime, the list contains every process in the container's mount namespace, including execs and daemons,
 * regardless of their parent or environment.
 */
export function processFinder(isolation: Isolation): FindProcesses {
  let peersOf: ReturnType<typeof mountNamespacePeers> | undefined;
  return (leader, pod) => {
    if (!isolation.initOf) return [leader.pid, ...listDescendants(leader.pid)];
    const init = isolation.initOf(leader, pod);
    return init === undefined ? [] : (peersOf ??= mountNamespacePeers())(init);
  };
}

export interface PodAddress {
  readonly address: string;
  /** The pod's IP addresses in other IP families than that of `address`. Default: none. */
  readonly furtherAddresses?: readonly string[];
  /** True if the pod has its own IP. False for a `hostNetwork` pod, whose address is the node's. */
  readonly ownAddress: boolean;
}

export interface ContainerContext {
  readonly config: ContainerConfig;
  /** The container's state directory, which contains its record, its exit code file and its root directory. */
  readonly directory: string;
  /**
   * The value of `FLOTILLA_CONTAINER` in the environment of all the container's processes, by which they can be found.
   */
  readonly marker: string;
  readonly pod: SandboxRecord;
  /** The waiter process of the container whose PID namespace this container joins (namespace mode `TARGET`). */
  readonly target?: ProcessIdentity;
  /** The container whose network namespace this container joins instead of its pod's. */
  readonly networkOwner?: Pick<ContainerContext, 'directory' | 'pod'>;
}

/** A command to exec in a container. */
export interface Command {
  readonly argv: readonly string[];
  /** True to run the command on a pseudo-terminal. */
  readonly tty: boolean;
  /** The user to run the command as, in the form `USER[:GROUP]`. Default: the container's user. */
  readonly user?: string | undefined;
  /** If `user` is set, also grants the command the capabilities that let root read and change any file. */
  readonly hasFileRights?: boolean | undefined;
}

/** A program to spawn. */
export interface Program {
  readonly file: string;
  readonly args: readonly string[];
  readonly launch: Launch;
}

/** Options for `spawn`. If a user or group is set, the process has no supplementary groups. */
export interface Launch {
  readonly cwd: string;
  readonly env: NodeJS.ProcessEnv;
  readonly uid?: number;
  readonly gid?: number;
  readonly cgroupFiles?: readonly string[];
}
