/** Orders and repeats the API calls whose outcome the scheduler must know before it goes on. */
import { ApiError, isLeaderFenced } from '@flotilla/api-client';
import { AssertionFailure, type Clock, type Logger, retry } from '@flotilla/base';

/** Returns true if the server has answered that it will not do what was asked, so the call has had no effect. */
export const isRefusal = (error: unknown): boolean =>
  error instanceof ApiError &&
  (error.status.code ?? 500) < 500 &&
  error.status.code !== 408 &&
  error.status.code !== 429;

/** Returns true for the errors that end the scheduler's term. */
export const isFatal = (error: unknown): boolean => isLeaderFenced(error) || error instanceof AssertionFailure;

interface Repetition {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly signal: AbortSignal;
  /** Returns true for an error that is thrown instead of repeating the call. Default: a refusal. */
  readonly isFinal?: (error: unknown) => boolean;
}

/** Repeats a call until it succeeds, fails for good, or the term ends. */
export function untilAnswered<T>(
  call: () => Promise<T>,
  { clock, logger, signal, isFinal = isRefusal }: Repetition,
): Promise<T> {
  return retry(call, {
    clock,
    signal,
    backoff: { initialMs: 100, maxMs: 10_000, jitter: 0 },
    retries: (error) => !isFatal(error) && !isFinal(error),
    warning: { logger, message: 'repeating a call to the API server' },
  });
}

/** Runs the writes to one object in order. Unlike a lock, it starts a write at once if it can, and passes results on. */
export class WriteChains<T> {
  readonly #last = new Map<string, Promise<T | undefined>>();

  /** @param task receives the result of the task before it, if it had to wait for one that succeeded */
  add(key: string, task: (previous: T | undefined) => Promise<T | undefined>): Promise<T | undefined> {
    const result = this.#last.get(key)?.then(task) ?? task(undefined);
    const end = (value: T | undefined): T | undefined => {
      if (this.#last.get(key) === ended) this.#last.delete(key);
      return value;
    };
    // The caller receives the error.
    const ended = result.then(end, () => end(undefined));
    this.#last.set(key, ended);
    return result;
  }
}
