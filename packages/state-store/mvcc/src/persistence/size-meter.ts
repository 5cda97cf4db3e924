/**
 * Measures the disk size of the current state database's files. Measuring is slow, so it runs only occasionally and in
 * the background.
 */
import type { Clock } from '@flotilla/base';
import { generationName } from './generations.ts';
import type { StateDirectory } from './state-directory.ts';

const measureIntervalMs = 10_000;

export interface SizeMeterOptions {
  readonly directory: StateDirectory;
  readonly clock: Clock;
  readonly onFailure: (error: unknown) => void;
}

export interface SizeMeter {
  readonly sizeBytes: number;
  measure(): Promise<void>;
  /** Starts a measurement in the background if the last one began at least `measureIntervalMs` ago. */
  measureIfOld(): void;
  /** Resolves when the background measurement in progress, if any, has finished. */
  settled(): Promise<void>;
}

/**
 * Creates a meter for the size of the store's state database on disk.
 * @param number returns the generation number that identifies the database's current directory
 */
export function createSizeMeter({ directory, clock, onFailure }: SizeMeterOptions, number: () => number): SizeMeter {
  let sizeBytes = 0;
  let measuredMs = -Infinity;
  let measuring: Promise<void> = Promise.resolve();
  const measure = async (): Promise<void> => {
    measuredMs = clock.monotonicMs();
    sizeBytes = await directory.sizeOf(generationName(number()));
  };
  return {
    get sizeBytes() {
      return sizeBytes;
    },
    measure,
    measureIfOld() {
      if (clock.monotonicMs() - measuredMs >= measureIntervalMs) measuring = measure().catch(onFailure);
    },
    settled: () => measuring,
  };
}
