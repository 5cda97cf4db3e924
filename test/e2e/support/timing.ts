/** The statistic for measured times and rates: a few disturbed samples don't move it, and a regression moves them all. */
export function median(samples: readonly number[]): number {
  const middle = samples.toSorted((a, b) => a - b)[samples.length >> 1];
  if (middle === undefined) throw new Error('there are no samples');
  return middle;
}
