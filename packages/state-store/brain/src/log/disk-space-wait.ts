/**
 * When the disk is full, the open log and the applied state wait for room, and nothing is lost. A write that found no
 * room is done again, over the same bytes, until it succeeds; nothing of it is acknowledged before. A sync of the log that fails is
 * another matter: what it was to make durable may be gone without a trace, so that fails the log (`sync-write.ts` tells the two
 * apart).
 */
import { type Clock, type Logger, errorMessageOf } from '@flotilla/base';
import { isDiskFull } from '@flotilla/store';

/** The first pause between two tries. It doubles each time. */
const firstPauseMs = 50;
const usualLongestPauseMs = 500;

export interface DiskSpaceWaitOptions {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly directory: string;
  /** The name of the waiting writer, for the log. */
  readonly who: string;
  /** The longest pause between two tries. Default: half a second. */
  readonly longestPauseMs?: number;
  /** While this returns true, no new try is made. Default: always false. */
  readonly isLow?: () => boolean | Promise<boolean>;
}

export class DiskSpaceWait {
  readonly #options: DiskSpaceWaitOptions;
  /** Writes that wait. */
  #waiting = 0;
  #hasGivenUp = false;
  readonly #wakers = new Set<() => void>();

  constructor(options: DiskSpaceWaitOptions) {
    this.#options = options;
  }

  get isWaiting(): boolean {
    return this.#waiting > 0;
  }

  /** From now on a write that finds no room fails, including those that are waiting. Call it when the member stops. */
  giveUp(): void {
    this.#hasGivenUp = true;
    this.#wakeAll();
  }

  /** Repeats the failed `write` until there is room. @throws any other error of `write` */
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
      // Other writers that wait can go on too.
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
