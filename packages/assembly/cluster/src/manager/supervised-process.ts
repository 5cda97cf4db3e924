/**
 * A process that is kept running. Its states:
 *
 *   starting → ready → (exits) → waiting → starting → …       until closed
 *   starting → (exits by itself before it was ever ready)     → failed, for good
 *
 * A process that was killed by a signal is always restarted, unless `restart` is false. One that exits by itself before
 * it was ever ready has a problem that a restart won't fix (a port in use, a broken directory), so it fails the start,
 * unless `retriesStart` is set.
 *
 * The child holds one end of an IPC channel. However this process dies, the channel closes and the child exits.
 */
import { closeSync, existsSync, openSync } from 'node:fs';
import { dirname } from 'node:path';
import {
  type Clock,
  OperatingError,
  type Randomness,
  type Timer,
  createBackoff,
  errorMessageOf,
  isRecord,
  markHandled,
} from '@flotilla/base';
import { type ChildProcess, findNodeProgram, spawn } from '@flotilla/base/child-process';
import type { Acceptor } from '@flotilla/network';
import { packageFiles } from '../package-files.ts';
import { makeDirectory } from '../state/state-directory.ts';
import type { Demand } from './component.ts';
import { createChildAcceptor } from './hand-over.ts';

/** The supervisor passes a plan's options as JSON in this flag, so that no value needs quoting. Users' flags follow it. */
export const optionsFlag = '--planned-options=';

/** Returns the argv that runs a daemon with these options. */
export function daemonCommand(kind: string, options: object): readonly string[] {
  return [process.execPath, packageFiles.command, kind, optionsFlag + JSON.stringify(options)];
}

export interface ProcessSpec {
  readonly name: string;
  readonly command: string;
  readonly args: readonly string[];
  readonly env: Readonly<Record<string, string | undefined>>;
  /** Its stdout and stderr are appended to this file. Undefined: it shares those of this process. */
  readonly logFile: string | undefined;
}

export type ProcessState = 'starting' | 'ready' | 'waiting' | 'ended' | 'failed' | 'stopped';

export type ProcessEvent =
  | { readonly type: 'ready'; readonly name: string; readonly restarts: number }
  | { readonly type: 'ended'; readonly name: string; readonly how: string; readonly againInMs: number | undefined };

/** Lets a test end and start a process on purpose. */
export interface ProcessControl {
  /** Sends SIGKILL, and resolves when the process is gone. It stays down until `restart`. */
  kill(): Promise<void>;
  /**
   * Starts a process that is down, and resolves when it is ready.
   * @throws OperatingError `COMPONENT_RUNNING`; `COMPONENT_FAILED` if it exits first
   */
  restart(): Promise<void>;
}

export interface SupervisedProcess {
  readonly control: ProcessControl;
  readonly spec: ProcessSpec;
  readonly state: ProcessState;
  /** Undefined while the process is not running. */
  readonly pid: number | undefined;
  readonly restarts: number;
  /** Hands connections to the process, which must call `acceptFromSupervisor`. Undefined unless it is ready. */
  readonly acceptor: Acceptor | undefined;
  /** Resolves when the process first becomes ready; rejects with `COMPONENT_FAILED` if it never will. */
  readonly ready: Promise<void>;
  /** Sends SIGTERM, and kills the process if it is still running after `graceMs`. Idempotent. */
  close(graceMs: number): Promise<void>;
}

export interface SupervisedProcessOptions {
  readonly spec: ProcessSpec;
  readonly clock: Clock;
  readonly randomness: Randomness;
  readonly onEvent: (event: ProcessEvent) => void;
  /** Called when a component in the process has called its `setDemand`. */
  readonly setDemand?: ((demand: Demand) => void) | undefined;
  /** Whether it is restarted when it exits. Default: true. */
  readonly restart?: boolean;
  /** Whether it is restarted when it exits before it was ever ready. Default: false. */
  readonly retriesStart?: boolean;
}

/** A process that ran this long has its backoff reset. */
const steadyMs = 10_000;

// oxlint-disable-next-line max-lines-per-function -- one state machine: start, watch, restart and stop
export function startSupervisedProcess(options: SupervisedProcessOptions): SupervisedProcess {
  const { spec, clock, onEvent } = options;
  const backoff = createBackoff({ initialMs: 100, maxMs: 10_000 }, options.randomness);
  let state: ProcessState = 'starting';
  let child: ChildProcess | undefined;
  let acceptor: Acceptor | undefined;
  let restarts = 0;
  let wasReady = false;
  let reason: string | undefined;
  let again: Timer | undefined;
  let staysDown = false;
  let restarting: { resolve(): void; reject(error: Error): void } | undefined;
  let settle: { resolve(): void; reject(error: Error): void };
  const ready = new Promise<void>((resolve, reject) => {
    settle = { resolve, reject };
  });
  // A caller that only closes the process needs no second report of the failure.
  markHandled(ready);

  const run = (): void => {
    state = 'starting';
    reason = undefined;
    const startedMs = clock.monotonicMs();
    let running: ChildProcess;
    try {
      running = spawnLogged(spec);
    } catch (error) {
      // A restart runs in a timer, where an error would end the supervisor.
      if (restarts === 0) throw error;
      return ended(`could not be run: ${errorMessageOf(error)}`, { bySignal: false, startedMs });
    }
    child = running;
    acceptor = createChildAcceptor(running, clock);
    running.on('message', (value) => {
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
    // A child that could not be spawned has no exit event.
    running.on('error', (error) => ended(`could not be run: ${error.message}`, { bySignal: false, startedMs }));
    running.on('exit', (code, signal) => {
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
    get acceptor() {
      return state === 'ready' ? acceptor : undefined;
    },
    ready,
    async close(graceMs) {
      again?.cancel();
      if (state !== 'failed') state = 'stopped';
      settle.reject(new OperatingError('COMPONENT_STOPPED', `${spec.name} was stopped before it was ready`));
      if (child) await endChild(child, { clock, graceMs });
    },
  };
}

function spawnLogged({ command, args, env, logFile }: ProcessSpec): ChildProcess {
  const [program = '', ...rest] = [command, ...args].map((word) =>
    word === process.execPath ? findNodeProgram() : word,
  );
  const log = logFile === undefined ? 'inherit' : openLog(logFile);
  try {
    // A process group of its own: Ctrl-C in the terminal reaches only the supervisor, which stops all in order.
    return spawn(program, rest, { env, stdio: ['ignore', log, log, 'ipc'], detached: true });
  } finally {
    if (log !== 'inherit') closeSync(log);
  }
}

function openLog(logFile: string): number {
  // Users delete logs to free their disk.
  if (!existsSync(dirname(logFile)) && existsSync(dirname(dirname(logFile)))) makeDirectory(dirname(logFile));
  return openSync(logFile, 'a', 0o600);
}

async function endChild(child: ChildProcess, { clock, graceMs }: { clock: Clock; graceMs: number }): Promise<void> {
  if (child.exitCode !== null || child.signalCode !== null || child.pid === undefined) return;
  const gone = new Promise<void>((resolve) => child.once('exit', () => resolve()));
  // The message tells the child that this SIGTERM has a deadline. Sending fails only if the child is exiting.
  if (child.connected) child.send({ type: 'close' }, () => undefined);
  child.kill('SIGTERM');
  const late = clock.after(graceMs, () => child.kill('SIGKILL'));
  await gone;
  late.cancel();
}

/** `failed`: the child has failed and is about to exit; `message` is for the user. */
type ChildMessage =
  | { readonly type: 'ready' }
  | { readonly type: 'failed'; readonly message: string }
  | ({ readonly type: 'demand' } & Demand);

/** The child's side: sends to the supervisor, if this process has one. Resolves when the message is sent. */
export function tellSupervisor(message: ChildMessage): Promise<void> {
  return new Promise((resolve) => {
    if (!process.send || !process.connected) return resolve();
    // Errors are ignored: the `disconnect` event reports a supervisor that is gone.
    process.send(message, undefined, {}, () => resolve());
  });
}
