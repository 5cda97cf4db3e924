/** Dividing a number of replicas. All lists have one entry per cluster. */

export const sum = (counts: readonly number[]): number => counts.reduce((a, b) => a + b, 0);

/** Rounds the proportional shares down, and gives the rest one each to the largest remainders. */
function apportion(total: number, weights: readonly number[]): readonly number[] {
  const all = sum(weights);
  if (all === 0) return weights;
  const shares = weights.map((weight) => ({ exact: (total * weight) / all }));
  const rest = total - sum(shares.map(({ exact }) => Math.floor(exact)));
  const roundedUp = new Set(shares.toSorted((a, b) => (b.exact % 1) - (a.exact % 1)).slice(0, rest));
  return shares.map((share) => Math.floor(share.exact) + (roundedUp.has(share) ? 1 : 0));
}

/** Decides between clusters that have an equal claim to a replica. */
export interface TieBreak {
  /** A cluster that already runs the replica keeps it. */
  readonly present: readonly number[];
  /** Otherwise the lowest rank wins. */
  readonly rankOf: (cluster: number) => number;
}

/**
 * Divides by Webster's method: a cluster's nth replica costs (n - 1/2) / weight, and the cheapest replicas are placed. A larger total only
 * adds replicas to that choice, so no cluster shrinks, as one can when remainders are rounded. 7 at 1:2 gives 2 and 5.
 */
export function byWeight(total: number, weights: readonly number[], { present, rankOf }: TieBreak): readonly number[] {
  const all = sum(weights);
  if (all === 0) return weights;
  // Each share is within half a replica of the exact share of a total that differs by at most half a replica per cluster.
  const exactShare = (weight: number, sign: number): number => ((total + (sign * weights.length) / 2) * weight) / all;
  const shares = weights.map((weight) => Math.max(0, Math.floor(exactShare(weight, -1))));
  const claims = weights.flatMap((weight, cluster) => {
    const least = shares[cluster] ?? 0;
    return Array.from({ length: Math.ceil(exactShare(weight, 1)) - least }, (_, i) => ({
      cluster,
      cost: (least + i + 0.5) / weight,
      isRunning: least + i < (present[cluster] ?? 0),
    }));
  });
  const rest = total - sum(shares);
  const highestCost = claims.sort((a, b) => a.cost - b.cost)[rest - 1]?.cost ?? 0;
  const tied = claims.filter(({ cost }) => cost === highestCost);
  const running = tied.filter(({ isRunning }) => isRunning);
  const cheaper = claims.filter(({ cost }) => cost < highestCost);
  // Ranks are costly, and are not needed while nothing changes.
  const byRank = (some: typeof claims) =>
    cheaper.length + running.length === rest ? some : some.toSorted((a, b) => rankOf(a.cluster) - rankOf(b.cluster));
  const placed = [...cheaper, ...byRank(running), ...byRank(tied.filter(({ isRunning }) => !isRunning))];
  for (const { cluster } of placed.slice(0, rest)) shares[cluster] = (shares[cluster] ?? 0) + 1;
  return shares;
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
  const steps = apportion(Math.min(Math.abs(change), sum(weights)), weights);
  return present.map((count, i) => count + Math.sign(change) * (steps[i] ?? 0));
}

/** Reaches the total of `ideal` by only adding or only removing replicas, where `present` differs from it. */
export function moveTowardsIdeal(ideal: readonly number[], present: readonly number[]): readonly number[] {
  const change = sum(ideal) - sum(present);
  const gaps = present.map((count, i) => Math.max(0, Math.sign(change) * ((ideal[i] ?? 0) - count)));
  const steps = apportion(Math.abs(change), gaps);
  return present.map((count, i) => count + Math.sign(change) * (steps[i] ?? 0));
}
