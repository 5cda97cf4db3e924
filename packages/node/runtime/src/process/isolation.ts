/**
 * Containers run either directly on the host (`machine.ts`) or in namespaces (`../sandbox/`). Records, logs, events and
 * the container lifecycle are the same for both, and live in this folder.
 */
import type { ContainerConfig, PodSandboxConfig } from '@flotilla/cri';
import { type ProcessIdentity, listDescendants, mountNamespacePeers } from '@flotilla/linux';
import type { ContainerCgroup } from './container-cgroup.ts';
import type { ContainerRecord, SandboxRecord } from './container-record.ts';

export interface Isolation {
  /** CRI's `runtime_name`. */
  readonly name: string;
  /**
   * Identifies the boot, or whatever else takes all pods with it when it ends. A sandbox of another epoch no longer
   * exists.
   */
  readonly epoch: string;
  openPod(id: string, config: PodSandboxConfig): Promise<PodAddress>;
  /** Reserves the IP of a sandbox that an earlier runtime created. */
  holdPod(pod: SandboxRecord): void;
  closePod(pod: SandboxRecord): Promise<void>;
  /**
   * Cleans up a sandbox that an earlier runtime was creating or removing when it was killed. Omitted if nothing can be
   * left.
   */
  sweepPod?(id: string): Promise<void>;
  /**
   * Populates a new container's existing directory, and completes its config.
   * @throws OperatingError `INVALID_CONTAINER`
   */
  prepare(container: Omit<ContainerContext, 'marker'>): Promise<ContainerConfig>;
  /**
   * The program that becomes the container's waiter (`waiter.ts`). The waiter's child sets up the container, and writes
   * to descriptor 3: a NUL byte when the container's program starts, or an error message.
   * @throws OperatingError `INVALID_CONTAINER`
   */
  firstProgram(context: ContainerContext, cgroup: ContainerCgroup | undefined): Program;
  /** Called right after the container's waiter was spawned, and again when its program has started. */
  spawned?(pid: number, config: ContainerConfig): void;
  /**
   * The program that execs a command in the container of `leader`.
   * @throws OperatingError `INVALID_CONTAINER`
   */
  programForExec(context: ContainerContext, command: Command, leader: ProcessIdentity): Program;
  /** Called when a running container's resources have changed. */
  resized?(context: ContainerContext): void;
  /** Absent or undefined: containers have no cgroups. */
  cgroupOf?(container: ContainerRecord, pod?: SandboxRecord): ContainerCgroup | undefined;
  /** The container's first process inside its namespaces. Absent: containers have no namespaces. */
  initOf?(leader: ProcessIdentity, pod: SandboxRecord): number | undefined;
  /** Sends a stop or kill signal to the container. */
  signal(leader: ProcessIdentity, signal: NodeJS.Signals | number, pod: SandboxRecord): void;
}

export type FindProcesses = (leader: ProcessIdentity, pod: SandboxRecord) => readonly number[];

/**
 * Returns a function that lists a container's processes, from one reading of the process table. In a sandbox these are
 * all in its mount namespace, which includes execs and daemons, whatever their parent or environment is.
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
  /** Addresses of other IP families. Default: none. */
  readonly furtherAddresses?: readonly string[];
  /** False for a `hostNetwork` pod, whose address is the node's. */
  readonly ownAddress: boolean;
}

export interface ContainerContext {
  readonly config: ContainerConfig;
  /** The container's directory: record, exit code, root. */
  readonly directory: string;
  /** Value of the marker variable in the environment of all its processes. */
  readonly marker: string;
  readonly pod: SandboxRecord;
  /** The container whose PID namespace this one joins (`TARGET`). */
  readonly target?: ProcessIdentity;
  /** The container whose network this one has, instead of its pod's. */
  readonly networkOwner?: Pick<ContainerContext, 'directory' | 'pod'>;
}

/** A command to exec in a container. */
export interface Command {
  readonly argv: readonly string[];
  /** Allocates a terminal. */
  readonly tty: boolean;
  /** `USER[:GROUP]`. Default: the container's user. */
  readonly user?: string | undefined;
  /** With `user`: adds the capabilities by which root reads and changes all files. */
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
