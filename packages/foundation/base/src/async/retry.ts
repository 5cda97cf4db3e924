/**
 * The project's loops that wait: `retry` until a call succeeds, `poll` until a condition holds, and `repeat` for as long
 * as a component runs. They wait on the injected clock, end with their signal, and warn once about a lasting failure.
 *
 * To wait for an API object, watch it with `awaitCondition` of `@flotilla/api-client` instead of polling it.
 */
import { errorMessageOf } from '../errors.ts';
import type { LogFields, Logger } from '../observability/logger.ts';
import { type Randomness, systemRandomness } from '../randomness.ts';
import { type Clock, sleep } from '../time/clock.ts';
import { type Backoff, type BackoffOptions, createBackoff } from './backoff.ts';

/** A fixed delay in milliseconds, or the options of an exponential backoff. */
export type Delays = number | BackoffOptions;

/** The warning for a failed attempt. It is logged again only if the reason changes, or after a success. */
interface FailureWarning {
  readonly logger: Pick<Logger, 'warn'>;
  readonly message: string;
  readonly fields?: LogFields;
}

interface LoopOptions {
  readonly clock: Clock;
  readonly signal?: AbortSignal | undefined;
  /** Once one of these is aborted, the loop makes no more pauses, and its next attempt must end it. */
  readonly wakeSignals?: readonly (AbortSignal | undefined)[];
  /** The source of a backoff's jitter. Default: the system's. */
  readonly randomness?: Randomness | undefined;
}

export interface RetryOptions extends LoopOptions {
  /** The delays between attempts. Default: from 200 ms up to 10 s. */
  readonly backoff?: Delays;
  /** Returns false for an error that another attempt can't cure. Default: every error is retried. */
  readonly retries?: (error: unknown) => boolean;
  /** Default: no limit. */
  readonly maxAttempts?: number;
  /** An attempt that fails this long after the first one began is the last. Default: no limit. */
  readonly timeoutMs?: number | undefined;
  /** Returns the delay that an error asks for, such as its `Retry-After`. It replaces that of the backoff. */
  readonly delayAfter?: (error: unknown) => number | undefined;
  readonly warning?: FailureWarning;
  /** Called with the error and the number of each attempt that will be retried. */
  readonly onRetry?: (error: unknown, number: number) => void;
}

const defaultBackoff: BackoffOptions = { initialMs: 200, maxMs: 10_000 };

/**
 * Calls `attempt` until it succeeds, and returns its result. The first attempt has the number 1.
 * @throws the last attempt's error if it is not retried or a limit is reached, or the reason of the aborted signal
 */
export async function retry<T>(attempt: (number: number) => Promise<T> | T, options: RetryOptions): Promise<T> {
  const { clock, signal, retries, maxAttempts = Infinity, timeoutMs = Infinity } = options;
  const deadlineMs = clock.monotonicMs() + timeoutMs;
  const backoff = toBackoff(options.backoff ?? defaultBackoff, options);
  const failures = failureLog(options.warning);
  for (let number = 1; ; number++) {
    signal?.throwIfAborted();
    try {
      return await attempt(number);
    } catch (error) {
      const leftMs = deadlineMs - clock.monotonicMs();
      if (retries?.(error) === false || number >= maxAttempts || leftMs <= 0) throw error;
      signal?.throwIfAborted();
      failures.failed(error);
      options.onRetry?.(error, number);
      await pause(Math.min(options.delayAfter?.(error) ?? backoff.nextMs(), leftMs), options);
    }
  }
}

export interface PollOptions extends LoopOptions {
  /** The delays between checks. */
  readonly interval: Delays;
  /** Default: no limit. */
  readonly timeoutMs?: number | undefined;
}

/**
 * Calls `check` until it returns something other than undefined or false, and returns that. It is meant for what can't
 * be watched, such as a process or an outside program. The last check runs when the time is up.
 * @returns undefined if the condition does not hold after `timeoutMs`
 * @throws an error of `check`, or the reason of the aborted signal
 */
export function poll<T>(check: PollCheck<T>, options: PollOptions & { readonly timeoutMs?: never }): Promise<T>;
export function poll<T>(check: PollCheck<T>, options: PollOptions): Promise<T | undefined>;
export async function poll<T>(check: PollCheck<T>, options: PollOptions): Promise<T | undefined> {
  const { clock, signal, timeoutMs = Infinity } = options;
  const deadlineMs = clock.monotonicMs() + timeoutMs;
  const intervals = toBackoff(options.interval, options);
  for (;;) {
    signal?.throwIfAborted();
    const result = await check();
    if (result !== undefined && result !== false) return result;
    const leftMs = deadlineMs - clock.monotonicMs();
    if (leftMs <= 0) return undefined;
    await pause(Math.min(intervals.nextMs(), leftMs), options);
  }
}

type PollCheck<T> = () => Promise<T | undefined | false> | T | undefined | false;

/** Lets other code start the next round of a `repeat` early. A wake during a round skips the pause after that round. */
export class Wakeup {
  #controller = new AbortController();

  readonly wake = (): void => this.#controller.abort();

  /** Forgets earlier wakes, and returns a signal that the next one aborts. */
  arm(): AbortSignal {
    if (this.#controller.signal.aborted) this.#controller = new AbortController();
    return this.#controller.signal;
  }
}

export interface RepeatOptions extends LoopOptions {
  /** The pause between the end of a round and the start of the next. */
  readonly periodMs: number;
  /** The pause before the first round. Default: none. */
  readonly initialDelayMs?: number | undefined;
  /** The pauses after failed rounds. Default: the period. */
  readonly backoff?: Delays;
  readonly wakeup?: Wakeup;
  /** A pause before every round that no wake shortens, so that one round handles a burst of wakes. Default: none. */
  readonly gatherMs?: number;
  /** Default: a failed round ends the loop with its error. */
  readonly warning?: FailureWarning;
}

/** A round may ask for a pause of its own instead of the period, or for the end of the loop. */
export type NextRound = { readonly delayMs: number } | 'stop' | undefined | void;

/** Runs `round` again and again. Resolves when the signal is aborted or a round returns `stop`. */
export async function repeat(round: () => Promise<NextRound> | NextRound, options: RepeatOptions): Promise<void> {
  const { signal, periodMs, initialDelayMs, wakeup, warning } = options;
  const backoff = toBackoff(options.backoff ?? periodMs, options);
  const failures = failureLog(warning);
  const isAborted = (): boolean => signal?.aborted === true;
  if (initialDelayMs !== undefined) await pause(initialDelayMs, options, wakeup?.arm());
  while (!isAborted()) {
    if (options.gatherMs !== undefined) await sleep(options.clock, options.gatherMs, signal);
    if (isAborted()) return;
    const woken = wakeup?.arm();
    let delayMs: number;
    try {
      const next = await round();
      if (next === 'stop') return;
      delayMs = next?.delayMs ?? periodMs;
      backoff.reset();
      failures.succeeded();
    } catch (error) {
      if (isAborted()) return;
      if (!warning) throw error;
      failures.failed(error);
      delayMs = backoff.nextMs();
    }
    await pause(delayMs, options, woken);
  }
}

export interface TimeLimit {
  readonly clock: Clock;
  readonly timeoutMs: number;
  readonly signal?: AbortSignal | undefined;
}

/**
 * Waits for `work`, but no longer than the time limit, or until the signal is aborted. It does not cancel the work, and
 * ignores a later rejection.
 * @returns the result of `work`, or undefined if the wait ended first
 */
export async function within<T>(work: Promise<T>, { clock, timeoutMs, signal }: TimeLimit): Promise<T | undefined> {
  const ended = new AbortController();
  try {
    return await Promise.race([work, sleep(clock, timeoutMs, signal, ended.signal).then(() => undefined)]);
  } finally {
    ended.abort();
  }
}

function pause(delayMs: number, { clock, signal, wakeSignals = [] }: LoopOptions, woken?: AbortSignal): Promise<void> {
  return sleep(clock, delayMs, signal, woken, ...wakeSignals);
}

function toBackoff(delays: Delays, { randomness = systemRandomness }: LoopOptions): Backoff {
  return typeof delays === 'number' ? { nextMs: () => delays, reset() {} } : createBackoff(delays, randomness);
}

function failureLog(warning: FailureWarning | undefined): { failed(error: unknown): void; succeeded(): void } {
  let lastReason: string | undefined;
  return {
    failed(error) {
      const reason = errorMessageOf(error);
      if (reason !== lastReason) warning?.logger.warn(warning.message, { ...warning.fields, reason });
      lastReason = reason;
    },
    succeeded: () => void (lastReason = undefined),
  };
}
