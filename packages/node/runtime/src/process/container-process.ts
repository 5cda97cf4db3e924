/**
 * One container: a process group in a session of its own, from creation to its end.
 *
 * Invariants: the record on disk is never ahead of what was done and never more than one step behind it; the phase only
 * goes created → starting → running → exited; `exited` is written when no process with the container's marker runs and
 * the log is whole. The group's leader is the container's waiter (`waiter.ts`): when it ends, the rest of the group is killed, as in a PID
 * namespace.
 */
import { resolve } from 'node:path';
import { Readable, type Writable } from 'node:stream';
import {
  type Clock,
  type Logger,
  OperatingError,
  type Timer,
  allEnded,
  assert,
  errorMessageOf,
  sleep,
} from '@flotilla/base';
import { spawn } from '@flotilla/base/child-process';
import type { LinuxContainerResources } from '@flotilla/cri';
import {
  type ProcessIdentity,
  exitCodeOfSignal,
  identifyChild,
  isRunning,
  killExiting,
  killMarked,
  parseSignal,
  type ServiceOptions,
  outsideService,
} from '@flotilla/linux';
import { type ChildDescriptors, ContainerStdio, type NodeStdio } from '../stdio/container-stdio.ts';
import { type PipedCommand, spawnPiped } from '../stdio/piped-command.ts';
import type { ContainerCgroup } from './container-cgroup.ts';
import type { ContainerExit, ContainerPhase, ContainerRecord, SandboxRecord } from './container-record.ts';
import { markerVariable } from './environment.ts';
import type { Command, ContainerContext, Isolation, Program } from './isolation.ts';
import { recordedExitCode, spawnWaiter } from './waiter.ts';

export interface ContainerDependencies extends ServiceOptions {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly stdio: NodeStdio;
  /** The container's directory: record, exit code, root. */
  readonly directory: string;
  /** Value of the marker variable in the environment of all its processes. */
  readonly marker: string;
  readonly isolation: Isolation;
  /** Undefined where the runtime has no cgroups. */
  readonly cgroup: ContainerCgroup | undefined;
  readonly pod: SandboxRecord;
  /** @throws OperatingError `CONTAINER_NOT_RUNNING` */
  leaderOf(containerId: string): ProcessIdentity;
  /** @throws OperatingError `CONTAINER_NOT_FOUND` */
  locate(containerId: string): Pick<ContainerContext, 'directory' | 'pod'>;
  save(record: ContainerRecord): void;
  changed(container: ContainerProcess, change: 'started' | 'stopped'): void;
}

/** The exit status of a process that exited while no kubelet was watching, as Kubernetes reports it. */
const unwatchedExit: ContainerExit = {
  exitCode: 137,
  reason: 'ContainerStatusUnknown',
  message: 'The process exited while no kubelet was watching it; its exit code is unknown',
};

const outOfMemoryExit: ContainerExit = { exitCode: 137, reason: 'OOMKilled', message: '' };

/** How often an adopted process is polled. It is not our child, so its exit causes no event. */
const adoptedPollMs = 200;
/** SIGKILL takes effect at once, unless the process is stuck in the kernel (e.g. on a dead network file system). */
const killTimeoutMs = 10_000;

export class ContainerProcess {
  readonly stdio: ContainerStdio;
  #record: ContainerRecord;
  readonly #dependencies: ContainerDependencies;
  readonly #ended: Promise<void>;
  #settleEnded: () => void = () => undefined;
  #spawning: Promise<void> | undefined;
  #poll: Timer | undefined;
  /** Why the runtime itself killed the container. */
  #ending: ContainerExit | undefined;
  #kill: { readonly atMs: number; readonly timer: Timer } | undefined;
  readonly #closed = new AbortController();

  constructor(record: ContainerRecord, dependencies: ContainerDependencies) {
    this.#record = record;
    this.#dependencies = dependencies;
    const { stdin = false, tty = false, log_path: logName } = record.config;
    this.stdio = new ContainerStdio({
      ...dependencies.stdio,
      id: record.id,
      directory: dependencies.directory,
      logPath: logName === '' ? undefined : this.logPath,
      // Without a pipe, a program with a terminal would read EOF.
      hasStdin: stdin || tty,
    });
    this.#ended = new Promise((resolveEnded) => {
      this.#settleEnded = resolveEnded;
    });
    if (record.phase.state === 'exited') this.#settleEnded();
  }

  get record(): ContainerRecord {
    return this.#record;
  }

  get pod(): SandboxRecord {
    return this.#dependencies.pod;
  }

  get logPath(): string {
    return resolve(this.#dependencies.pod.config.log_directory, this.#record.config.log_path);
  }

  /**
   * Spawns a command in the running container. It carries the container's marker, so it dies with the container.
   * @throws OperatingError `CONTAINER_NOT_RUNNING`, `INVALID_CONTAINER`, `PIPE_FAILED`
   */
  exec(command: Command, { hasStdin }: { readonly hasStdin: boolean }): Promise<PipedCommand> {
    const { isolation, stdio } = this.#dependencies;
    return spawnPiped(
      (descriptors) => {
        const program = isolation.programForExec(this.#context, command, this.leader);
        const { file, args, launch } = this.#place(program);
        return spawn(file, args, { ...launch, detached: true, stdio: descriptors });
      },
      { pipes: stdio.pipes, hasStdin },
    );
  }

  /** Sends a signal to the container's main process. @throws OperatingError `CONTAINER_NOT_RUNNING` */
  signal(signal: NodeJS.Signals | number): void {
    this.#dependencies.isolation.signal(this.leader, signal, this.pod);
  }

  /** The container's waiter. @throws OperatingError `CONTAINER_NOT_RUNNING` */
  get leader(): ProcessIdentity {
    const { id, phase } = this.#record;
    if (phase.state === 'running') return phase.process;
    throw notRunning(id);
  }

  /** Resolves when all its processes have exited and its log is complete. */
  get ended(): Promise<void> {
    return this.#ended;
  }

  /** @throws OperatingError `CONTAINER_START_FAILED`; the container is then exited with code 128. */
  async start(): Promise<void> {
    assert(this.#record.phase.state === 'created', 'a container is started once');
    const startedAtMs = this.#dependencies.clock.wallMs();
    try {
      this.#enter({ state: 'starting', startedAtMs });
      this.#spawning = this.stdio.create((descriptors) => this.#spawn(descriptors, startedAtMs));
      await this.#spawning;
    } catch (error) {
      const message = errorMessageOf(error);
      await this.#repeatUntil(() => this.#dependencies.cgroup?.remove() ?? true);
      await this.#exit({ exitCode: 128, reason: 'StartError', message });
      throw new OperatingError('CONTAINER_START_FAILED', message, { cause: error });
    }
  }

  /** Adopts the process that an earlier kubelet started. Without one, the container exited unobserved. */
  adopt(leader: ProcessIdentity | undefined): void {
    const { phase } = this.#record;
    assert(phase.state === 'starting' || phase.state === 'running', 'only a started container is adopted');
    if (!leader) {
      void this.#leaderEnded(this.#adoptedExit);
      return;
    }
    this.stdio.adopt(leader.pid);
    this.#enter({ state: 'running', startedAtMs: phase.startedAtMs, process: leader });
    this.#poll = this.#dependencies.clock.every(
      adoptedPollMs,
      () => {
        if (!isRunning(leader)) void this.#leaderEnded(this.#adoptedExit);
      },
      { unref: true },
    );
  }

  /** @throws OperatingError `CONTAINER_STOP_FAILED` */
  async stop({
    timeoutMs,
    signal,
  }: {
    readonly timeoutMs: number;
    readonly signal?: AbortSignal | undefined;
  }): Promise<void> {
    if (this.#record.phase.state === 'starting') await Promise.allSettled([this.#spawning]);
    const { phase } = this.#record;
    if (phase.state !== 'running') return;
    if (timeoutMs > 0 && !this.#kill) this.#dependencies.isolation.signal(phase.process, this.#stopSignal, this.pod);
    this.#killAfter(timeoutMs, phase.process);
    await this.#endedOr(signal);
  }

  /** Changes the container's limits. @throws OperatingError `CONTAINER_NOT_RUNNING` */
  limit(resources: LinuxContainerResources): void {
    const { id, config, phase } = this.#record;
    if (phase.state !== 'running') throw notRunning(id);
    this.#dependencies.cgroup?.limit(resources);
    const score = config.linux?.resources?.oom_score_adj;
    const linux = {
      ...config.linux,
      resources: { ...resources, ...(score !== undefined && { oom_score_adj: score }) },
    };
    this.#record = { ...this.#record, config: { ...config, linux } };
    this.#enter(phase);
    this.#dependencies.isolation.resized?.(this.#context);
  }

  /** The resources that the kernel limits for this container. */
  get cgroupControllers(): readonly string[] {
    return this.#dependencies.cgroup?.controllers ?? [];
  }

  /** Kills a running container for exceeding a limit, and reports `exit` as the reason. */
  kill(exit: ContainerExit): void {
    const { phase } = this.#record;
    if (phase.state !== 'running' || this.#closed.signal.aborted) return;
    this.#ending = exit;
    this.#dependencies.isolation.signal(phase.process, 'SIGKILL', this.pod);
  }

  /** Stops watching the process, which keeps running. The caller closes `stdio`. */
  detach(): void {
    this.#closed.abort();
    this.#poll?.cancel();
    this.#kill?.timer.cancel();
  }

  /** The timer of the nearest deadline counts; a later one never delays an earlier one. */
  #killAfter(timeoutMs: number, leader: ProcessIdentity): void {
    const { clock, isolation } = this.#dependencies;
    const atMs = clock.monotonicMs() + timeoutMs;
    if (this.#kill && this.#kill.atMs <= atMs) return;
    this.#kill?.timer.cancel();
    this.#kill = {
      atMs,
      timer: clock.after(timeoutMs, () => isolation.signal(leader, 'SIGKILL', this.pod), { unref: true }),
    };
  }

  async #endedOr(signal: AbortSignal | undefined): Promise<void> {
    const { clock } = this.#dependencies;
    for (;;) {
      const remainingMs = (this.#kill?.atMs ?? 0) + killTimeoutMs - clock.monotonicMs();
      const timeout = new AbortController();
      const stops = [timeout.signal, this.#closed.signal, ...(signal ? [signal] : [])];
      await Promise.race([this.#ended, sleep(clock, Math.max(0, remainingMs), AbortSignal.any(stops))]);
      timeout.abort();
      if (this.#record.phase.state === 'exited' || this.#closed.signal.aborted || signal?.aborted === true) return;
      if ((this.#kill?.atMs ?? 0) + killTimeoutMs <= clock.monotonicMs()) {
        throw new OperatingError(
          'CONTAINER_STOP_FAILED',
          `the processes of ${this.#record.id} did not exit after SIGKILL`,
        );
      }
    }
  }

  get #adoptedExit(): ContainerExit {
    const code = recordedExitCode(this.#dependencies.directory);
    if (code !== undefined) return exitOf(code, null);
    // Our own SIGKILL may have hit the waiter too.
    return this.#kill ? exitOf(null, 'SIGKILL') : unwatchedExit;
  }

  get #stopSignal(): NodeJS.Signals | number {
    return parseSignal(this.#record.config.stop_signal ?? 'SIGTERM');
  }

  get #context(): ContainerContext {
    const { directory, marker, pod } = this.#dependencies;
    return { config: this.#record.config, directory, marker, pod };
  }

  get #target(): Pick<ContainerContext, 'target'> {
    const { pid, target_id: id } = this.#record.config.linux?.security_context?.namespace_options ?? {};
    return pid === 'TARGET' && id !== undefined ? { target: this.#dependencies.leaderOf(id) } : {};
  }

  get #networkOwner(): Pick<ContainerContext, 'networkOwner'> {
    const { network } = this.#record.config;
    return network?.type === 'container' ? { networkOwner: this.#dependencies.locate(network.container_id) } : {};
  }

  /** Makes a program leave the kubelet's service, and then join the container's cgroup. */
  #place(program: Program): Program {
    const placed = { ...program, launch: { ...program.launch, ...outsideService(this.#dependencies) } };
    return this.#dependencies.cgroup?.enter(placed) ?? placed;
  }

  async #spawn(descriptors: ChildDescriptors, startedAtMs: number): Promise<void> {
    const { isolation, cgroup, directory } = this.#dependencies;
    const program = isolation.firstProgram({ ...this.#context, ...this.#target, ...this.#networkOwner }, cgroup);
    cgroup?.limit(this.#record.config.linux?.resources ?? {}, this.#record.config.max_pids);
    const { child, started } = spawnWaiter(this.#place(program), descriptors, directory);
    const { pid } = child;
    const exited = new Promise<ContainerExit>((resolveExit) => {
      child.once('exit', (code, signal) => resolveExit(exitOf(code, signal)));
    });
    child.unref();
    // This runs in the same turn as the spawn, so the child cannot have been reaped and the pid is still its own.
    if (pid !== undefined) this.#enter({ state: 'running', startedAtMs, process: identifyChild(pid) });
    if (pid !== undefined) isolation.spawned?.(pid, this.#record.config);
    // The report is read from now on, because Node discards unread output when a child exits.
    await allEnded([started, pid !== undefined && programStarted(child.stdio[3])]);
    // The first call has missed the program if the waiter was forking it at that moment.
    if (pid !== undefined && child.exitCode === null) isolation.spawned?.(pid, this.#record.config);
    void exited.then((exit) => this.#leaderEnded(exit));
    this.#dependencies.changed(this, 'started');
  }

  async #leaderEnded(exit: ContainerExit): Promise<void> {
    this.#poll?.cancel();
    const { cgroup, marker } = this.#dependencies;
    if (exit.exitCode !== 0 && cgroup?.wasOomKilled() === true) this.#ending = outOfMemoryExit;
    const { phase } = this.#record;
    await this.#repeatUntil(
      () =>
        killMarked({ variable: markerVariable, prefix: marker }) &&
        (phase.state !== 'running' || killExiting(phase.process.pid)) &&
        (cgroup?.remove() ?? true),
    );
    // After a detach, the next kubelet records the exit.
    if (this.#closed.signal.aborted) return;
    await this.#exit(this.#ending ?? exit);
  }

  /** A detach ends the attempts too. */
  async #repeatUntil(succeeds: () => boolean): Promise<void> {
    const { signal } = this.#closed;
    for (let waitMs = 5; !signal.aborted && !succeeds(); waitMs = Math.min(1000, waitMs * 2)) {
      await sleep(this.#dependencies.clock, waitMs, signal);
    }
  }

  async #exit(exit: ContainerExit): Promise<void> {
    await this.stdio.finish();
    if (this.#closed.signal.aborted) return;
    const { phase } = this.#record;
    assert(phase.state === 'starting' || phase.state === 'running', 'a container ends once');
    this.#kill?.timer.cancel();
    const finishedAtMs = this.#dependencies.clock.wallMs();
    this.#enter({ state: 'exited', startedAtMs: phase.startedAtMs, finishedAtMs, exit });
    this.#settleEnded();
    this.#dependencies.changed(this, 'stopped');
  }

  /**
   * A start that cannot be recorded does not happen. What cannot be recorded later (a full disk) is found again by the next kubelet:
   * a running process by its marker, an ended one by its absence.
   */
  #enter(phase: ContainerPhase): void {
    this.#record = { ...this.#record, phase };
    try {
      this.#dependencies.save(this.#record);
    } catch (error) {
      if (phase.state === 'starting') throw error;
      const { logger } = this.#dependencies;
      logger.error('failed to record the state of a container', {
        container: this.#record.id,
        state: phase.state,
        err: error,
      });
    }
  }
}

function notRunning(id: string): OperatingError {
  return new OperatingError('CONTAINER_NOT_RUNNING', `the container ${id} is not running`);
}

function exitOf(code: number | null, signal: NodeJS.Signals | null): ContainerExit {
  const exitCode = signal === null ? (code ?? 0) : exitCodeOfSignal(signal);
  return { exitCode, reason: exitCode === 0 ? 'Completed' : 'Error', message: '' };
}

/** Far more than any useful error message. */
const reportMaxBytes = 64 << 10;

/**
 * Reads the report of a container's setup (see `Isolation.firstProgram`), and resolves when its program starts.
 * @throws OperatingError `INVALID_CONTAINER` with the reported error
 */
export async function programStarted(report: Readable | Writable | null | undefined): Promise<void> {
  assert(report instanceof Readable, 'file descriptor 3 is a pipe');
  let text = '';
  for await (const chunk of report as AsyncIterable<Buffer>) {
    text += chunk.toString();
    // Leaving the loop closes the pipe, which the container's processes hold open as long as they run.
    if (text.endsWith('\0')) return;
    if (text.length > reportMaxBytes) break;
  }
  throw new OperatingError('INVALID_CONTAINER', text.trim() || 'the container was killed before its program started');
}
