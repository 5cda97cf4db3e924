/** Functions for tests that measure durations and check them against a limit. */
import { fullSizeOnly } from '@flotilla/base/test/support/test-run';
import type { Test } from 'tap';

/**
 * Returns the median of the samples. Tests use it for times and rates, because a few outliers do not change it, whereas
 * a regression shifts all samples.
 */
export function median(samples: readonly number[]): number {
  const middle = samples.toSorted((a, b) => a - b)[samples.length >> 1];
  if (middle === undefined) throw new Error('there are no samples');
  return middle;
}

/**
 * Prints the measured times, and asserts that their median is below `limitMs`. Only a full-size run (`make test-long`)
 * makes the assertion. Other runs take so few samples that a single stall of a shared disk could affect all of them.
 */
export function checkMedianTime(
  t: Test,
  what: string,
  { timesMs, limitMs }: { readonly timesMs: readonly number[]; readonly limitMs: number },
): void {
  const report = `${what} took ${timesMs.map(Math.round).join(', ')} ms`;
  t.comment(report);
  t.ok(median(timesMs) < limitMs, `${what} takes less than ${limitMs} ms at the median`, { ...fullSizeOnly });
}
