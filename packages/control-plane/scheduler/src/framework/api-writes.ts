/** Orders and repeats the API calls whose outcome the scheduler must know before it goes on. */
import { ApiError, isLeaderFenced } from '@flotilla/api-client';
import { AssertionFailure, type Clock, type Logger, sleep } from '@flotilla/base';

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
export async function untilAnswered<T>(
  call: () => Promise<T>,
  { clock, logger, signal, isFinal = isRefusal }: Repetition,
): Promise<T> {
  for (let delayMs = 100; ; delayMs = Math.min(2 * delayMs, 10_000)) {
    try {
      return await call();
    } catch (error) {
      if (signal.aborted || isFatal(error) || isFinal(error)) throw error;
      logger.warn('repeating a call to the API server', { err: error });
    }
    await sleep(clock, delayMs, signal);
    signal.throwIfAborted();
  }
}

/** Runs the tasks that have the same key one after the other. */
export class Turns<T> {
  readonly #last = new Map<string, Promise<T | undefined>>();

  /** @param task receives the result of the task before it, if it had to wait for one that succeeded */
  take(key: string, task: (previous: T | undefined) => Promise<T | undefined>): Promise<T | undefined> {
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
