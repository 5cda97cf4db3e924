/**
 * The containers of a runtime live either on the machine as it is (`machine.ts`), or in namespaces (`../sandbox/`). Records, logs, events
 * and the steps from a container's creation to its end are the same for both; they stand beside this file.
 */
import type { ContainerConfig, PodSandboxConfig } from '@flotilla/cri';
import type { ProcessIdentity } from '@flotilla/linux';
import type { ContainerCgroup } from './container-cgroup.ts';
import type { SandboxRecord } from './container-record.ts';

export interface Isolation {
  /** CRI's `runtime_name`. */
  readonly name: string;
  /**
   * Identifies the machine's boot, or anything else whose end also ends all pods. A sandbox of another epoch no longer
   * exists.
   */
  readonly epoch: string;
  openPod(id: string, config: PodSandboxConfig): Promise<PodAddress>;
  /** A sandbox that an earlier runtime opened keeps its address. */
  holdPod(pod: SandboxRecord): void;
  closePod(pod: SandboxRecord): Promise<void>;
  /** Removes what is left of a sandbox if an earlier runtime was killed while it opened or closed that sandbox. Absent: nothing can be left. */
  sweepPod?(id: string): Promise<void>;
  /**
   * Brings what a new container needs to its folder, which is there, and completes its config.
   * @throws OperatingError `INVALID_CONTAINER`
   */
  prepare(container: Omit<ContainerPlace, 'marker'>): Promise<ContainerConfig>;
  /** @throws OperatingError `INVALID_CONTAINER` */
  firstProgram(place: ContainerPlace): Program;
  /** The first program was spawned just now. */
  spawned?(pid: number, config: ContainerConfig): void;
  /** A command beside the container that `leader` leads. @throws OperatingError `INVALID_CONTAINER` */
  programBeside(place: ContainerPlace, command: Command, leader: ProcessIdentity): Program;
  /** The exit code of a container that ended as the child of no kubelet. Absent or undefined: nobody has noted it. */
  notedExitCode?(place: ContainerPlace): number | undefined;
  /** Absent or undefined: containers have no cgroups. */
  cgroupOf?(containerId: string): ContainerCgroup | undefined;
  /** Sends a signal to the container, to ask it to end or to kill it. */
  signal(leader: ProcessIdentity, signal: NodeJS.Signals | number): void;
}

export interface PodAddress {
  readonly address: string;
  /** Addresses of other IP families. Default: none. */
  readonly furtherAddresses?: readonly string[];
  /** False for a pod in the node's network: the address is the node's. */
  readonly ownAddress: boolean;
}

export interface ContainerPlace {
  readonly config: ContainerConfig;
  /** The container's folder: record, raw output, root. */
  readonly directory: string;
  /** Value of the marker variable in the environment of all its processes. */
  readonly marker: string;
  readonly pod: SandboxRecord;
  /** The container whose processes this one is to see (`TARGET`). */
  readonly target?: ProcessIdentity;
}

/** A command beside a container's first program. */
export interface Command {
  readonly words: readonly string[];
  /** It runs on a terminal of its own. */
  readonly tty: boolean;
}

/** A program to spawn. */
export interface Program {
  readonly file: string;
  readonly args: readonly string[];
  readonly launch: Launch;
  /**
   * Helper programs set up the container and then start the program. They write to file descriptor 3: a zero byte when
   * the program begins, or what went wrong. Undefined: the spawn itself tells.
   */
  readonly reportsStart?: true;
}

/** As `child_process.spawn` takes it. With a user or a group, the process has no groups beside it. */
export interface Launch {
  readonly cwd: string;
  readonly env: NodeJS.ProcessEnv;
  readonly uid?: number;
  readonly gid?: number;
}
