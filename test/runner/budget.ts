/** The time budget of a run, `BUDGET`: a file starts only if it is expected to finish within it. */
import { durationMs } from '@flotilla/base';
import { isLong } from './suites.ts';

/** A file may take this much longer than usual and still finish within the budget. */
const margin = 1.25;

/** Returns the seconds that a duration such as `110m` or `1h30m` stands for, or `Infinity` without one. @throws Error for other texts */
export function parseBudget(text: string | undefined): number {
  if (!text) return Infinity;
  const ms = durationMs(text);
  if (ms === undefined || ms <= 0) throw new Error(`BUDGET must be a duration such as 110m or 2h, not "${text}"`);
  return ms / 1000;
}

/** The known wall times of a file, in seconds. */
export interface KnownTimes {
  /** Its row in the table of the size at which it runs. */
  readonly usual?: number | undefined;
  /** Its row in the table of the small size. */
  readonly small?: number | undefined;
  /** The longest time for which it has run earlier in this run, whether or not it finished. */
  readonly earlier?: number | undefined;
}

/** Returns the seconds that must be left of the budget for a file to start. Without a usual time, it is guessed from the small size. */
export function secondsNeeded(file: string, { usual, small = 60, earlier = 0 }: KnownTimes): number {
  // Many long files skip their tests at the small size, so a short time at that size says nothing about them.
  const guess = isLong(file) ? 4 * Math.max(small, 60) : 2 * small;
  return margin * Math.max(earlier, usual ?? guess);
}
