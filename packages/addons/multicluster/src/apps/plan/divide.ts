/**
 * This file has the algorithms that divide a number of replicas among clusters. All arrays have one entry per cluster.
 */

export const sum = (counts: readonly number[]): number => counts.reduce((a, b) => a + b, 0);

/**
 * Divides `total` in proportion to `weights` by the largest remainder method: each share is rounded down, and the
 * leftover replicas go to the shares with the largest remainders, one each.
 */
function apportion(total: number, weights: readonly number[]): readonly number[] {
  const all = sum(weights);
  if (all === 0) return weights;
  const shares = weights.map((weight) => ({ exact: (total * weight) / all }));
  const rest = total - sum(shares.map(({ exact }) => Math.floor(exact)));
  const roundedUp = new Set(shares.toSorted((a, b) => (b.exact % 1) - (a.exact % 1)).slice(0, rest));
  return shares.map((share) => Math.floor(share.exact) + (roundedUp.has(share) ? 1 : 0));
}

/** The data for deciding which cluster gets a replica when several clusters have an equal claim to it. */
export interface TieBreak {
  /** The current replica count of each cluster. In a tie, a cluster that already runs the replica keeps it. */
  readonly present: readonly number[];
  /** Returns a cluster's rank. If `present` does not settle a tie, the cluster with the lowest rank wins. */
  readonly rankOf: (cluster: number) => number;
}

/**
 * Divides `total` replicas by weight with Webster's method: a cluster's nth replica costs (n - 1/2) / weight, and the
 * `total` cheapest replicas are placed. Increasing the total therefore never reduces a cluster's share, which can
 * happen when remainders are rounded. For example, 7 replicas at weights 1:2 give 2 and 5.
 */
export function byWeight(total: number, weights: readonly number[], { present, rankOf }: TieBreak): readonly number[] {
  const all = sum(weights);
  if (all === 0) return weights;
  // Give each cluster a lower bound of its share right away, so that only the replicas up to an upper bound need to be
  // ranked. Webster's apportionment method rounds each cluster's exact proportion of an adjusted total. That total
  // differs from `total` by at most half a replica per cluster, which gives the two bounds.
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
  // When clusters tie for a replica, those that already run it win. Sort by the tie-breaker `rankOf` only if a tie
  // remains, because it is expensive.
  const byRank = (some: typeof claims) =>
    cheaper.length + running.length === rest ? some : some.toSorted((a, b) => rankOf(a.cluster) - rankOf(b.cluster));
  const placed = [...cheaper, ...byRank(running), ...byRank(tied.filter(({ isRunning }) => !isRunning))];
  for (const { cluster } of placed.slice(0, rest)) shares[cluster] = (shares[cluster] ?? 0) + 1;
  return shares;
}

/**
 * Returns each cluster's replica count for a new total. Only the difference from `present` is divided, so that running
 * replicas do not move. New replicas are added in proportion to free capacity and never beyond it, and replicas are
 * removed in proportion to the current counts.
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

/**
 * Returns replica counts that have the same total as `ideal`. Starting from `present`, it either only adds replicas to
 * clusters that are below their ideal count, or only removes replicas from clusters that are above it.
 */
export function moveTowardsIdeal(ideal: readonly number[], present: readonly number[]): readonly number[] {
  const change = sum(ideal) - sum(present);
  const gaps = present.map((count, i) => Math.max(0, Math.sign(change) * ((ideal[i] ?? 0) - count)));
  const steps = apportion(Math.abs(change), gaps);
  return present.map((count, i) => count + Math.sign(change) * (steps[i] ?? 0));
}
