/** The time budget of a run, `BUDGET`: a file starts only if it is expected to finish within it. */
import { durationMs } from '@flotilla/base';
import { isLong } from './suites.ts';

/**
 * A safety factor. A test file starts only if the run's remaining time is at least its expected duration times this
 * factor.
 */
const margin = 1.25;

/**
 * Returns the seconds that a duration such as `110m` or `1h30m` stands for, or `Infinity` if no duration is given.
 * @throws Error for other texts
 */
export function parseBudget(text: string | undefined): number {
  if (!text) return Infinity;
  const ms = durationMs(text);
  if (ms === undefined || ms <= 0) throw new Error(`BUDGET must be a duration such as 110m or 2h, not "${text}"`);
  return ms / 1000;
}

/** The known wall times of a file, in seconds. */
export interface KnownTimes {
  /** The test file's usual duration at the current test size, from the tables in `times/`. */
  readonly usual?: number | undefined;
  /** The test file's usual duration at the small test size, from the tables in `times/`. */
  readonly small?: number | undefined;
  /** The duration of the test file's longest earlier attempt in this run, whether or not that attempt finished. */
  readonly earlier?: number | undefined;
}

/**
 * Returns how many seconds of the run's time budget must remain for a test file to start. If the file's usual duration
 * is unknown, it is estimated from its duration in a run without `SIZE=full`.
 */
export function secondsNeeded(file: string, { usual, small = 60, earlier = 0 }: KnownTimes): number {
  // Many long test files skip their tests without `SIZE=full`, so a short `small` time says nothing about them.
  const guess = isLong(file) ? 4 * Math.max(small, 60) : 2 * small;
  return margin * Math.max(earlier, usual ?? guess);
}
