/**
 * Manages one container from its creation to its exit. The container is a process group in a separate session. The
 * group's leader is the container's waiter, a shell that waits for the main process (`waiter.ts`). When the waiter
 * exits, the rest of the group is killed, as in a PID namespace.
 *
 * Invariants: the record on disk is never ahead of the real state, and never more than one step behind it. The phase
 * only advances in the order created → starting → running → exited. `exited` is written only when no process with the
 * container's marker variable in its environment is running, and the log is complete.
 */
import { resolve } from 'node:path';
import { Readable, type Writable } from 'node:stream';
import {
  type Clock,
  type Logger,
  type Timer,
  OperatingError,
  allEnded,
  assert,
  errorMessageOf,
  poll,
  within,
} from '@flotilla/base';
import { spawn } from '@flotilla/base/child-process';
import type { LinuxContainerResources } from '@flotilla/cri';
import {
  type ProcessIdentity,
  continueProcessTrees,
  exitCodeOfSignal,
  findFreezer,
  findMarked,
  freezeCgroup,
  identifyChild,
  isRunning,
  killExiting,
  killMarked,
  parseSignal,
  sendSignal,
  stopProcessTrees,
  thawCgroup,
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
  /** The container's state directory, which contains its record, its exit code file and its root directory. */
  readonly directory: string;
  /**
   * The value of `FLOTILLA_CONTAINER` in the environment of all the container's processes, by which they can be found.
   */
  readonly marker: string;
  readonly isolation: Isolation;
  /** The container's cgroup, or undefined if the runtime does not use cgroups. */
  readonly cgroup: ContainerCgroup | undefined;
  readonly pod: SandboxRecord;
  /**
   * Returns the leader of another container's process group, which is the shell that waits for that container's main
   * process.
   * @throws OperatingError `CONTAINER_NOT_RUNNING` if that container is not running
   */
  leaderOf(containerId: string): ProcessIdentity;
  /**
   * Returns the state directory and the sandbox of another container.
   * @throws OperatingError `CONTAINER_NOT_FOUND` if there is no such container
   */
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

/**
 * Interval for checking whether an adopted container is still running. Its process is not a child of this kubelet, so
 * there is no exit event.
 */
const adoptedPollMs = 200;
/**
 * Maximum wait for a container to exit after SIGKILL. That is normally immediate, unless a process is stuck in the
 * kernel, for example on a dead network file system.
 */
const killTimeoutMs = 10_000;

export class ContainerProcess {
  readonly stdio: ContainerStdio;
  #record: ContainerRecord;
  readonly #dependencies: ContainerDependencies;
  readonly #ended: Promise<void>;
  #settleEnded: () => void = () => undefined;
  #spawning: Promise<void> | undefined;
  #poll: Timer | undefined;
  /**
   * The exit status to report if the container was killed for exceeding a limit. It overrides the process's own exit
   * status.
   */
  #ending: ContainerExit | undefined;
  #kill: { readonly atMs: number; readonly timer: Timer } | undefined;
  readonly #closed = new AbortController();
  readonly #execPids = new Set<number>();

  constructor(record: ContainerRecord, dependencies: ContainerDependencies) {
    this.#record = record;
    this.#dependencies = dependencies;
    const { stdin = false, tty = false } = record.config;
    this.stdio = new ContainerStdio({
      ...dependencies.stdio,
      id: record.id,
      directory: dependencies.directory,
      logPath: this.logPath,
      // A container with a terminal always gets a stdin pipe, because its program would otherwise read EOF immediately.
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

  /** Empty if the container has no log. */
  get logPath(): string {
    const { log_path: name } = this.#record.config;
    return name && resolve(this.#dependencies.pod.config.log_directory, name);
  }

  /**
   * Spawns a command in the running container. The command gets the environment variable that identifies the
   * container's processes, so it is killed when the container exits.
   * @throws OperatingError `CONTAINER_NOT_RUNNING`, `INVALID_CONTAINER` or `PIPE_FAILED` if the command cannot be
   *   started
   */
  exec(command: Command, { hasStdin }: { readonly hasStdin: boolean }): Promise<PipedCommand> {
    const { isolation, stdio } = this.#dependencies;
    return spawnPiped(
      (descriptors) => {
        const program = isolation.programForExec(this.#context, command, this.leader);
        const { file, args, launch } = this.#place(program);
        const child = spawn(file, args, { ...launch, detached: true, stdio: descriptors });
        const { pid } = child;
        if (pid === undefined) return child;
        this.#execPids.add(pid);
        return child.once('exit', () => this.#execPids.delete(pid));
      },
      { pipes: stdio.pipes, hasStdin },
    );
  }

  /**
   * Sends a signal to the container's main process.
   * @throws OperatingError `CONTAINER_NOT_RUNNING` if the container is not running
   */
  signal(signal: NodeJS.Signals | number): void {
    this.#dependencies.isolation.signal(this.leader, signal, this.pod);
  }

  /**
   * Freezes the container's cgroup. Without a freezer, it sends SIGSTOP, because a hold by ptrace would end with the
   * kubelet. Commands can still be started in the container.
   * @throws OperatingError `CONTAINER_NOT_RUNNING`, or `EXEC_FAILED` if a process can't be stopped
   */
  async pause(): Promise<void> {
    const { isolation, clock } = this.#dependencies;
    const main = isolation.initOf?.(this.leader, this.pod) ?? this.leader.pid;
    const { id, isPaused } = this.#record;
    // A container that 0.2.0 has paused with SIGSTOP must get SIGCONT later.
    const freezer = isPaused ? this.#record.freezer : findFreezer({ id, roots: [main] });
    this.#recordPause({ isPaused: true, freezer });
    if (freezer ? await freezeCgroup(freezer, clock) : stopProcessTrees([main, ...this.#otherSessions])) return;
    this.resume();
    throw new OperatingError('EXEC_FAILED', "some of the container's processes could not be stopped");
  }

  resume(): void {
    const { isPaused, freezer, phase } = this.#record;
    if (!isPaused || phase.state !== 'running') return;
    if (freezer) thawCgroup(freezer);
    // This begins at the leader, because `nsenter` and `script` stop themselves when their child stops.
    else continueProcessTrees(this.roots);
    this.#recordPause({ isPaused: false, freezer: undefined });
  }

  /** The PIDs that, with their descendants, make up the container. Empty unless it is running. */
  get roots(): readonly number[] {
    return this.#record.phase.state === 'running' ? [this.leader.pid, ...this.#otherSessions] : [];
  }

  /**
   * The parent of the container's main process. It waits for that process to exit, and leads the container's process
   * group.
   * @throws OperatingError `CONTAINER_NOT_RUNNING` if the container is not running
   */
  get leader(): ProcessIdentity {
    const { id, phase } = this.#record;
    if (phase.state === 'running') return phase.process;
    throw notRunning(id);
  }

  /** Resolves when all processes of the container have exited and its log is complete. */
  get ended(): Promise<void> {
    return this.#ended;
  }

  /**
   * Starts the container, and resolves when its program is running.
   * @throws OperatingError `CONTAINER_START_FAILED` if the start fails; the container is then recorded as exited with
   *   code 128
   */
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

  /**
   * Takes over a container that an earlier kubelet started. `leader` is the leader of its process group. If it is
   * undefined, the container exited while no kubelet was running, and its exit is recorded now.
   */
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
        if (!isRunning(leader)) void this.#watchedLeaderEnded(this.#adoptedExit);
      },
      { unref: true },
    );
  }

  /**
   * Stops the container: sends its stop signal, sends SIGKILL after `timeoutMs`, and waits for the exit.
   * @throws OperatingError `CONTAINER_STOP_FAILED` if its processes do not exit after SIGKILL
   */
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
    this.resume();
    this.#killAfter(timeoutMs, phase.process);
    await this.#endedOr(signal);
  }

  /**
   * Changes the resource limits of the running container.
   * @throws OperatingError `CONTAINER_NOT_RUNNING` if the container is not running
   */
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

  /**
   * The cgroup controllers that enforce limits for this container. The list is empty if the container has no cgroup.
   */
  get cgroupControllers(): readonly string[] {
    return this.#dependencies.cgroup?.controllers ?? [];
  }

  /** Kills a running container for exceeding a limit, and reports `exit` as the reason. */
  kill(exit: ContainerExit): void {
    const { phase } = this.#record;
    if (phase.state !== 'running' || this.#closed.signal.aborted) return;
    this.#ending = exit;
    this.#dependencies.isolation.signal(phase.process, 'SIGKILL', this.pod);
    this.resume();
  }

  /** Stops monitoring the container's process, which keeps running. The caller must close `stdio`. */
  detach(): void {
    this.#closed.abort();
    this.#poll?.cancel();
    this.#kill?.timer.cancel();
  }

  /** Schedules SIGKILL after `timeoutMs`. If a kill is already scheduled, the earlier of the two deadlines applies. */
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
      const stop = AbortSignal.any([this.#closed.signal, ...(signal ? [signal] : [])]);
      await within(this.#ended, { clock, timeoutMs: Math.max(0, remainingMs), signal: stop });
      if (this.#record.phase.state === 'exited' || this.#closed.signal.aborted || signal?.aborted === true) return;
      if ((this.#kill?.atMs ?? 0) + killTimeoutMs <= clock.monotonicMs()) {
        throw new OperatingError(
          'CONTAINER_STOP_FAILED',
          `the processes of ${this.#record.id} did not exit after SIGKILL`,
        );
      }
    }
  }

  #recordPause(pause: Pick<ContainerRecord, 'isPaused' | 'freezer'>): void {
    this.#record = { ...this.#record, ...pause };
    this.#enter(this.#record.phase);
  }

  /** The first processes of the container's exec commands and daemons. */
  get #otherSessions(): readonly number[] {
    const marked = findMarked(markerVariable, this.#dependencies.marker);
    return marked.flatMap(({ leader, identity: { pid } }) => (leader && pid !== this.leader.pid ? pid : []));
  }

  get #adoptedExit(): ContainerExit {
    const code = recordedExitCode(this.#dependencies.directory);
    if (code !== undefined) return exitOf(code, null);
    // No exit code was recorded. If a kill was scheduled, the SIGKILL probably hit the waiter (the parent shell of the
    // container's program) before it could record the exit code.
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

  /** Wraps a program so that it leaves the cgroup of the kubelet's service and then joins the container's cgroup. */
  #place(program: Program): Program {
    const placed = { ...program, launch: { ...program.launch, ...outsideService(this.#dependencies) } };
    const [{ cgroup }, { freezer, config }] = [this.#dependencies, this.#record];
    return (freezer ? cgroup?.enterBeside(placed, config.linux?.resources ?? {}) : cgroup?.enter(placed)) ?? placed;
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
    // This runs in the same event loop iteration as the spawn, so the child cannot have been reaped yet and its PID cannot
    // have been reused.
    if (pid !== undefined) this.#enter({ state: 'running', startedAtMs, process: identifyChild(pid) });
    if (pid !== undefined) isolation.spawned?.(pid, this.#record.config);
    // The container's setup reports its success or its error on descriptor 3. Start reading that report right away,
    // because Node.js discards unread output when a child exits.
    await allEnded([started, pid !== undefined && programStarted(child.stdio[3])]);
    // Call `isolation.spawned` again, now that the container's program has started. The first call may have missed the
    // program's process while its parent shell was still forking it.
    if (pid !== undefined && child.exitCode === null) isolation.spawned?.(pid, this.#record.config);
    void exited.then((exit) => this.#watchedLeaderEnded(exit));
    this.#dependencies.changed(this, 'started');
  }

  /**
   * Without /proc, the marker variable finds no process, so the process groups of the container and of its exec commands
   * are killed instead. This is safe only right after the leader's exit, because its PID may be reused later.
   */
  #watchedLeaderEnded(exit: ContainerExit): Promise<void> {
    if (process.platform !== 'linux')
      for (const pid of [this.leader.pid, ...this.#execPids]) sendSignal(-pid, 'SIGKILL');
    return this.#leaderEnded(exit);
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
    // After `detach`, the exit is not recorded here; the next kubelet records it.
    if (this.#closed.signal.aborted) return;
    await this.#exit(this.#ending ?? exit);
  }

  /** Calls `succeeds` with exponential backoff until it returns true or `detach` is called. */
  async #repeatUntil(succeeds: () => boolean): Promise<void> {
    const { signal } = this.#closed;
    const interval = { initialMs: 5, maxMs: 1000, jitter: 0 };
    await poll(succeeds, { clock: this.#dependencies.clock, signal, interval }).catch((error: unknown) => {
      if (!signal.aborted) throw error;
    });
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
   * Sets the container's phase and saves the record. If the `starting` phase cannot be saved, this throws, so the
   * container is not started. A later failure, such as a full disk, is only logged: the next kubelet finds a running
   * process by the marker variable in its environment, and treats a missing process as exited.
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

/**
 * Maximum size of the report in which a container's setup signals its success or describes its error. It is far larger
 * than any useful error message.
 */
const reportMaxBytes = 64 << 10;

/**
 * Waits until a container's program starts, by reading the pipe (descriptor 3) on which the container's setup reports
 * success or an error (see `Isolation.firstProgram`).
 * @throws OperatingError `INVALID_CONTAINER` with the reported message if the setup fails
 */
export async function programStarted(report: Readable | Writable | null | undefined): Promise<void> {
  assert(report instanceof Readable, 'file descriptor 3 is a pipe');
  let text = '';
  for await (const chunk of report as AsyncIterable<Buffer>) {
    text += chunk.toString();
    // A NUL byte means success. Return without waiting for EOF, because the container's processes keep the pipe open
    // for as long as they run. Leaving the loop closes this end.
    if (text.endsWith('\0')) return;
    if (text.length > reportMaxBytes) break;
  }
  throw new OperatingError('INVALID_CONTAINER', text.trim() || 'the container was killed before its program started');
}
