/**
 * Holds back writes of the applied state while the disk is nearly full. The log can wait for space in the middle of a
 * write, but the database cannot: after a failed batch or compaction, it must be reopened and read completely. So no
 * batch is written to the database while the free space is less than the database may need to finish its work. If the
 * disk fills suddenly and a batch fails anyway, the batch waits here for a retry. Nothing is lost, because every held
 * change is also in the log.
 */
import type { Clock, Logger } from '@flotilla/base';
import type { DiskSpacePolicy, OpenDatabase, StateDatabase } from '@flotilla/mvcc';
import { DiskSpaceWait } from '../log/disk-space-wait.ts';
import type { DiskSpace } from '../log/disk-space.ts';

const lookMs = 250;
/**
 * Maximum delay in milliseconds between retries of a failed state write. It is long because each retry may reopen the
 * whole database.
 */
const longestPauseMs = 4000;

export interface HeldStateOptions {
  readonly diskSpace: DiskSpace;
  readonly clock: Clock;
  readonly logger: Logger;
  /** The directory of the member's data. */
  readonly directory: string;
}

export class HeldState {
  readonly #options: HeldStateOptions;
  readonly #caught: DiskSpaceWait;
  #isOver = false;

  constructor(options: HeldStateOptions) {
    this.#options = options;
    const isLow = (): boolean | Promise<boolean> => this.#isLow();
    this.#caught = new DiskSpaceWait({ ...options, who: 'the applied state', longestPauseMs, isLow });
  }

  /** The policy that retries a state write after it failed on a full disk. */
  get diskSpace(): DiskSpacePolicy {
    return this.#caught;
  }

  /** True while a state write that ran out of disk space is waiting to be retried. */
  get waitsForSpace(): boolean {
    return this.#caught.isWaiting;
  }

  /**
   * Makes writes of the applied state fail on a full disk from now on, instead of waiting for free space. Call this
   * when the member stops.
   */
  release(): void {
    this.#isOver = true;
    this.#caught.giveUp();
  }

  /** Wraps `open` so that the batches of the opened database wait while disk space is low. */
  holding(open: OpenDatabase): OpenDatabase {
    return async (options) => {
      const database = await open(options);
      const held: StateDatabase = {
        get: (key) => database.get(key),
        snapshot: () => database.snapshot(),
        compact: () => database.compact(),
        close: () => database.close(),
        batch: (changes, how) => {
          const isLow = this.#isLow();
          if (isLow === false) return database.batch(changes, how);
          return this.#untilSpace(isLow).then(() => database.batch(changes, how));
        },
      };
      return held;
    };
  }

  #isLow(): boolean | Promise<boolean> {
    return !this.#isOver && this.#options.diskSpace.isLow();
  }

  async #untilSpace(isLow: boolean | Promise<boolean>): Promise<void> {
    const { clock, logger } = this.#options;
    if (!(await isLow)) return;
    logger.warn('low disk space: the applied state is kept in memory and in the log until space is freed');
    while (await this.#isLow()) await new Promise<void>((resolve) => clock.after(lookMs, resolve));
    logger.info('resumed writing the applied state');
  }
}
