import { fullSizeOnly } from '@flotilla/base/test/support/test-run';
import type { Test } from 'tap';

/** The statistic for measured times and rates: a few disturbed samples don't move it, and a regression moves them all. */
export function median(samples: readonly number[]): number {
  const middle = samples.toSorted((a, b) => a - b)[samples.length >> 1];
  if (middle === undefined) throw new Error('there are no samples');
  return middle;
}

/** Only the full size has enough samples for a verdict: one stall of a shared disk outlasts all those of the small size, which prints them and skips the check. */
export function checkMedianTime(
  t: Test,
  what: string,
  { timesMs, limitMs }: { readonly timesMs: readonly number[]; readonly limitMs: number },
): void {
  const report = `${what} took ${timesMs.map(Math.round).join(', ')} ms`;
  t.comment(report);
  t.ok(median(timesMs) < limitMs, `${what} takes less than ${limitMs} ms at the median`, { ...fullSizeOnly });
}
