/** Dividing a number of replicas. All lists have one entry per cluster. */

export const sum = (counts: readonly number[]): number => counts.reduce((a, b) => a + b, 0);

/** Rounds the proportional shares down, and gives the rest one each in the order of falling `rank`. */
function apportion(total: number, weights: readonly number[], rank: (exact: number) => number): readonly number[] {
  const all = sum(weights);
  if (all === 0) return weights;
  const shares = weights.map((weight) => ({ exact: (total * weight) / all }));
  const rest = total - sum(shares.map(({ exact }) => Math.floor(exact)));
  const roundedUp = new Set(shares.toSorted((a, b) => rank(b.exact) - rank(a.exact)).slice(0, rest));
  return shares.map((share) => Math.floor(share.exact) + (roundedUp.has(share) ? 1 : 0));
}

/** The rest goes to the heaviest, as in Clusternet: 7 at 1:2 gives 2 and 5. */
export function byWeight(total: number, weights: readonly number[]): readonly number[] {
  return apportion(total, weights, (exact) => exact);
}

/**
 * Divides only the change, so running replicas stay: growth in proportion to the free capacity and never beyond it, shrinking in
 * proportion to the present counts.
 */
export function byCapacity(
  total: number,
  present: readonly number[],
  capacities: readonly number[],
): readonly number[] {
  const change = total - sum(present);
  const weights = change < 0 ? present : present.map((count, i) => Math.max(0, (capacities[i] ?? 0) - count));
  const steps = apportion(Math.min(Math.abs(change), sum(weights)), weights, (exact) => exact % 1);
  return present.map((count, i) => count + Math.sign(change) * (steps[i] ?? 0));
}

/** Reaches the total of `ideal` by only adding or only removing replicas, where `present` differs from it. */
export function towards(ideal: readonly number[], present: readonly number[]): readonly number[] {
  const change = sum(ideal) - sum(present);
  const gaps = present.map((count, i) => Math.max(0, Math.sign(change) * ((ideal[i] ?? 0) - count)));
  const steps = apportion(Math.abs(change), gaps, (exact) => exact % 1);
  return present.map((count, i) => count + Math.sign(change) * (steps[i] ?? 0));
}
