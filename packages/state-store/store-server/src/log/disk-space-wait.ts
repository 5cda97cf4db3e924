/**
 * Makes the log and the applied state wait for free space when the disk is full, without losing data. A write that ran
 * out of space is retried at the same position until it succeeds, and nothing in it is acknowledged before that. A
 * failed sync of the log is not retried: the unsynced data may have been silently dropped, so the log fails
 * permanently. `sync-write.ts` distinguishes the two cases.
 */
import { type Clock, type Logger, errorMessageOf } from '@flotilla/base';
import { isDiskFull } from '@flotilla/mvcc';

/** Milliseconds before the first retry of a write. The delay doubles with each retry. */
const firstPauseMs = 50;
const usualLongestPauseMs = 500;

export interface DiskSpaceWaitOptions {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly directory: string;
  /** The name of the blocked writer, such as "the log", for use in log messages. */
  readonly who: string;
  /** Maximum delay between two retries, in milliseconds. Default: 500. */
  readonly longestPauseMs?: number;
  /** Reports whether free disk space is still low. No retry is made while it returns true. Default: always false. */
  readonly isLow?: () => boolean | Promise<boolean>;
}

export class DiskSpaceWait {
  readonly #options: DiskSpaceWaitOptions;
  /** Number of writes that are waiting for disk space. */
  #waiting = 0;
  #hasGivenUp = false;
  readonly #wakers = new Set<() => void>();

  constructor(options: DiskSpaceWaitOptions) {
    this.#options = options;
  }

  get isWaiting(): boolean {
    return this.#waiting > 0;
  }

  /**
   * Stops retrying: from now on, a write that runs out of space fails, including writes that are already waiting. Call
   * this when the member stops.
   */
  giveUp(): void {
    this.#hasGivenUp = true;
    this.#wakeAll();
  }

  /**
   * Retries a `write` that failed with the error `failed` until the disk has space again.
   * @throws the write's error if it is not a "disk full" error, or `giveUp` was called.
   */
  async repeat<T>(failed: unknown, write: () => Promise<T>): Promise<T> {
    if (!this.#isWorthAWait(failed)) throw failed;
    const { clock, logger, directory, who } = this.#options;
    const beganMs = clock.monotonicMs();
    if (this.#waiting++ === 0) {
      const fields = { directory, reason: errorMessageOf(failed) };
      logger.error(`no space left on the disk: ${who} is blocked until space is freed`, fields);
    }
    try {
      const result = await this.#untilSpace(failed, write);
      // Space is available again, so let the other waiting writers retry immediately.
      this.#wakeAll();
      logger.warn('disk space is available again', { directory, waitedMs: clock.monotonicMs() - beganMs });
      return result;
    } finally {
      this.#waiting--;
    }
  }

  async #untilSpace<T>(failed: unknown, write: () => Promise<T>): Promise<T> {
    const { longestPauseMs = usualLongestPauseMs } = this.#options;
    let pauseMs = firstPauseMs;
    for (let error = failed; ;) {
      if (!this.#isWorthAWait(error)) throw error;
      await this.#pause(pauseMs);
      while (await this.#isLow()) await this.#pause(usualLongestPauseMs);
      pauseMs = Math.min(2 * pauseMs, longestPauseMs);
      try {
        return await write();
      } catch (next) {
        error = next;
      }
    }
  }

  #wakeAll(): void {
    for (const wake of this.#wakers) wake();
  }

  #isWorthAWait(error: unknown): boolean {
    return !this.#hasGivenUp && isDiskFull(error);
  }

  #isLow(): boolean | Promise<boolean> {
    return this.#options.isLow?.() ?? false;
  }

  #pause(forMs: number): Promise<void> {
    return new Promise((resolve) => {
      const wake = (): void => {
        timer.cancel();
        this.#wakers.delete(wake);
        resolve();
      };
      const timer = this.#options.clock.after(forMs, wake);
      this.#wakers.add(wake);
    });
  }
}
