/**
 * Holds back writes of the applied state while the disk is nearly full. The log can wait for room in the middle of a
 * write. The database cannot: after a failed batch or compaction it must be opened again and read completely. So it
 * gets no batch while the free space is less than it may need to finish its work. If the disk fills suddenly and a
 * batch fails anyway, the batch waits here for a retry. The log holds every change that waits here.
 */
import type { Clock, Logger } from '@flotilla/base';
import type { DiskSpacePolicy, OpenDatabase, StateDatabase } from '@flotilla/store';
import { DiskSpaceWait } from '../log/disk-space-wait.ts';
import type { DiskSpace } from '../log/disk-space.ts';

const lookMs = 250;
/** Each try may open the whole state anew. */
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

  /** A write of the state waits here when the disk is full. */
  get diskSpace(): DiskSpacePolicy {
    return this.#caught;
  }

  /** A write of the state has found no room, and is to be done again. */
  get waitsForSpace(): boolean {
    return this.#caught.isWaiting;
  }

  /** From now on no write is held back, and a write that finds no room fails. Call it when the member stops. */
  release(): void {
    this.#isOver = true;
    this.#caught.giveUp();
  }

  /** Databases whose batches wait for room. */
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
