/**
 * Runs a child process and restarts it when it exits. The states are:
 *
 *   starting → ready → (exits) → waiting → starting → …       until closed
 *   starting → (exits by itself before it was ever ready)     → failed, permanently
 *
 * A process that was killed by a signal is always restarted, unless `restart` is false. A process that exits by itself
 * before it was ever ready has a problem that a restart will not fix, such as a port in use or a broken directory. Its
 * start therefore fails, unless `retriesStart` is set.
 *
 * The child holds one end of an IPC channel. No matter how the supervisor dies, the channel closes and the child exits.
 */
import { closeSync, existsSync, mkdirSync, openSync } from 'node:fs';
import { dirname } from 'node:path';
import { type Clock, type Timer } from '../time/clock.ts';
import { OperatingError, errorMessageOf, markHandled } from '../errors.ts';
import { type Randomness } from '../randomness.ts';
import { createBackoff } from '../async/backoff.ts';
import { isRecord } from '../is-record.ts';
import { type ChildProcess, spawn } from '../child-process/index.ts';
import { findNodeProgram } from '../child-process/node-program.ts';
import { type Acceptor, createChildAcceptor } from './hand-over.ts';
import type { Demand } from './daemon.ts';

/**
 * The flag in which the supervisor passes a component's planned options to the daemon. They are encoded as JSON, so no
 * value needs quoting. The user's flags follow this flag.
 */
export const optionsFlag = '--planned-options=';

/** Returns the arguments after `flotilla` that run a daemon with these options. */
export function daemonArguments(kind: string, options: object): readonly string[] {
  return [kind, optionsFlag + JSON.stringify(options)];
}

export interface ProcessSpec {
  readonly name: string;
  readonly command: string;
  readonly args: readonly string[];
  readonly env: Readonly<Record<string, string | undefined>>;
  /**
   * The file to which the child process's stdout and stderr are appended. If undefined, the child inherits the streams
   * of this process.
   */
  readonly logFile: string | undefined;
  /** An open file that the child inherits as `sharedFileDescriptor`. */
  readonly sharedFile?: number;
}

export const sharedFileDescriptor = 4;

export type ProcessState = 'starting' | 'ready' | 'waiting' | 'ended' | 'failed' | 'stopped';

export type ProcessEvent =
  | { readonly type: 'ready'; readonly name: string; readonly restarts: number }
  | { readonly type: 'ended'; readonly name: string; readonly how: string; readonly againInMs: number | undefined };

/** Lets a test kill and restart a supervised process. */
export interface ProcessControl {
  /**
   * Sends SIGKILL, and resolves when the process has exited. The process is not restarted until `restart` is called.
   */
  kill(): Promise<void>;
  /**
   * Starts a process that is down, and resolves when it is ready.
   * @throws OperatingError `COMPONENT_RUNNING` if the process is not down, or `COMPONENT_FAILED` if it exits before it
   *   is ready
   */
  restart(): Promise<void>;
}

export interface SupervisedProcess {
  readonly control: ProcessControl;
  readonly spec: ProcessSpec;
  readonly state: ProcessState;
  /** The process ID. Undefined while the process is not running. */
  readonly pid: number | undefined;
  readonly restarts: number;
  /** The code of the process's last exit. Undefined if it has not exited, or was killed by a signal. */
  readonly exitCode: number | undefined;
  /**
   * Hands connections to the process, which must call `acceptFromSupervisor`. Undefined while the process is not ready.
   */
  readonly acceptor: Acceptor | undefined;
  /** Resolves when the process first becomes ready; rejects with `COMPONENT_FAILED` if it never will. */
  readonly ready: Promise<void>;
  /** Sends a message over the IPC channel, if the process is running. */
  send(message: object): void;
  /** Sends SIGTERM, and kills the process if it is still running after `graceMs`. Idempotent. */
  close(graceMs: number): Promise<void>;
}

export interface SupervisedProcessOptions {
  readonly spec: ProcessSpec;
  readonly clock: Clock;
  readonly randomness: Randomness;
  readonly onEvent: (event: ProcessEvent) => void;
  /** Called when a component in the child process asks for an on-demand daemon to be started or stopped. */
  readonly setDemand?: ((demand: Demand) => void) | undefined;
  /** Called with every message of the child process. */
  readonly onMessage?: (message: unknown) => void;
  /** Whether the process is restarted when it exits. Default: true. */
  readonly restart?: boolean;
  /** Whether the process is restarted even if it exits before it has ever been ready. Default: false. */
  readonly retriesStart?: boolean;
}

/** The restart backoff is reset once a process has run for this many milliseconds. */
const steadyMs = 10_000;

// oxlint-disable-next-line max-lines-per-function -- one state machine: start, watch, restart and stop
export function startSupervisedProcess(options: SupervisedProcessOptions): SupervisedProcess {
  const { spec, clock, onEvent } = options;
  const backoff = createBackoff({ initialMs: 100, maxMs: 10_000 }, options.randomness);
  let state: ProcessState = 'starting';
  let child: ChildProcess | undefined;
  let acceptor: Acceptor | undefined;
  let restarts = 0;
  let exitCode: number | undefined;
  let wasReady = false;
  let reason: string | undefined;
  let again: Timer | undefined;
  let staysDown = false;
  let restarting: { resolve(): void; reject(error: Error): void } | undefined;
  let settle: { resolve(): void; reject(error: Error): void };
  const ready = new Promise<void>((resolve, reject) => {
    settle = { resolve, reject };
  });
  // Prevent an unhandled rejection in case the caller only closes the process and never awaits `ready`.
  markHandled(ready);

  const run = (): void => {
    state = 'starting';
    reason = undefined;
    const startedMs = clock.monotonicMs();
    let running: ChildProcess;
    try {
      running = spawnLogged(spec);
    } catch (error) {
      // Throw only on the first start. A restart runs in a timer callback, where an exception would crash the
      // supervisor.
      if (restarts === 0) throw error;
      return ended(`could not be run: ${errorMessageOf(error)}`, { bySignal: false, startedMs });
    }
    child = running;
    acceptor = createChildAcceptor(running, clock);
    running.on('message', (value) => {
      options.onMessage?.(value);
      const { type, message, kind, isNeeded } = isRecord(value) ? value : {};
      if (type === 'demand') options.setDemand?.({ kind: String(kind), isNeeded: isNeeded === true });
      if (type === 'failed') reason = String(message);
      if (type !== 'ready' || state !== 'starting') return;
      state = 'ready';
      wasReady = true;
      onEvent({ type: 'ready', name: spec.name, restarts });
      settle.resolve();
      restarting?.resolve();
    });
    // A child that could not be spawned emits `error` but no `exit` event.
    running.on('error', (error) => ended(`could not be run: ${error.message}`, { bySignal: false, startedMs }));
    running.on('exit', (code, signal) => {
      exitCode = code ?? undefined;
      const how = signal === null ? `ended with code ${code}` : `was killed (${signal})`;
      ended(reason !== undefined ? `${how}: ${reason}` : how, { bySignal: signal !== null, startedMs });
    });
  };

  const ended = (how: string, { bySignal, startedMs }: { bySignal: boolean; startedMs: number }): void => {
    child = undefined;
    restarting?.reject(new OperatingError('COMPONENT_FAILED', `${spec.name} ${how}`));
    if (state === 'stopped' || state === 'failed') return;
    if (!wasReady && !bySignal && options.retriesStart !== true) {
      state = 'failed';
      const sentence = reason ?? `${how}; see ${spec.logFile ?? 'its output'}`;
      settle.reject(new OperatingError('COMPONENT_FAILED', `${spec.name}: ${sentence}`));
      return;
    }
    if (options.restart === false || staysDown) {
      state = 'ended';
      if (!staysDown) settle.reject(new OperatingError('COMPONENT_FAILED', `${spec.name} ${how}`));
      onEvent({ type: 'ended', name: spec.name, how, againInMs: undefined });
      return;
    }
    if (clock.monotonicMs() - startedMs >= steadyMs) backoff.reset();
    const againInMs = backoff.nextMs();
    state = 'waiting';
    onEvent({ type: 'ended', name: spec.name, how, againInMs });
    restarts++;
    again = clock.after(againInMs, run);
  };

  const control: ProcessControl = {
    async kill() {
      staysDown = true;
      again?.cancel();
      if (state === 'waiting') state = 'ended';
      const running = child;
      if (!running) return;
      const gone = new Promise((resolve) => running.once('exit', resolve));
      running.kill('SIGKILL');
      await gone;
    },
    async restart() {
      if (state !== 'ended') throw new OperatingError('COMPONENT_RUNNING', `${spec.name} is not down: kill it first`);
      staysDown = false;
      restarts++;
      await new Promise<void>((resolve, reject) => {
        restarting = { resolve, reject };
        run();
      });
    },
  };

  run();
  return {
    spec,
    control,
    get state() {
      return state;
    },
    get pid() {
      return child?.pid;
    },
    get restarts() {
      return restarts;
    },
    get exitCode() {
      return exitCode;
    },
    get acceptor() {
      return state === 'ready' ? acceptor : undefined;
    },
    ready,
    // Send errors are ignored, because they only mean that the child is exiting.
    send: (message) => void (child?.connected && child.send(message, () => undefined)),
    async close(graceMs) {
      again?.cancel();
      if (state !== 'failed') state = 'stopped';
      settle.reject(new OperatingError('COMPONENT_STOPPED', `${spec.name} was stopped before it was ready`));
      if (child) await endChild(child, { clock, graceMs });
    },
  };
}

function spawnLogged({ command, args, env, logFile, sharedFile }: ProcessSpec): ChildProcess {
  const [program = '', ...rest] = [command, ...args].map((word) =>
    word === process.execPath ? findNodeProgram() : word,
  );
  const log = logFile === undefined ? 'inherit' : openLog(logFile);
  try {
    // `detached` gives the child a separate process group. Ctrl-C in the terminal then reaches only the supervisor,
    // which stops the processes in order.
    const shared = sharedFile === undefined ? [] : [sharedFile];
    return spawn(program, rest, { env, stdio: ['ignore', log, log, 'ipc', ...shared], detached: true });
  } finally {
    if (log !== 'inherit') closeSync(log);
  }
}

function openLog(logFile: string): number {
  // Recreate the log directory if it is missing, because users delete it to free disk space.
  if (!existsSync(dirname(logFile)) && existsSync(dirname(dirname(logFile))))
    mkdirSync(dirname(logFile), { recursive: true, mode: 0o700 });
  return openSync(logFile, 'a', 0o600);
}

async function endChild(child: ChildProcess, { clock, graceMs }: { clock: Clock; graceMs: number }): Promise<void> {
  if (child.exitCode !== null || child.signalCode !== null || child.pid === undefined) return;
  const gone = new Promise<void>((resolve) => child.once('exit', () => resolve()));
  // The `close` message warns the child that SIGKILL will follow this SIGTERM. Send errors are ignored, because they
  // only mean that the child is exiting.
  if (child.connected) child.send({ type: 'close' }, () => undefined);
  child.kill('SIGTERM');
  const late = clock.after(graceMs, () => child.kill('SIGKILL'));
  await gone;
  late.cancel();
}

/**
 * A message from a child to its supervisor. `failed` means that the child is about to exit, and its `message` is shown
 * to the user.
 */
type ChildMessage =
  | { readonly type: 'ready' }
  | { readonly type: 'failed'; readonly message: string }
  | ({ readonly type: 'demand' } & Demand);

/** Sends a message from a child process to its supervisor, if it has one. Resolves when the message has been sent. */
export function tellSupervisor(message: ChildMessage): Promise<void> {
  return new Promise((resolve) => {
    if (!process.send || !process.connected) return resolve();
    // Send errors are ignored, because the `disconnect` event already reports that the supervisor has exited.
    process.send(message, undefined, {}, () => resolve());
  });
}
