/**
 * When replicas are divided among clusters by weight, several clusters may have an equal claim to a replica that
 * rounding leaves over. This file gives it to the cluster that has received the fewest such replicas, so that clusters
 * take turns.
 */
import { type Feed, feedId, shortDigest } from '../kinds/feed.ts';
import type { BaseSpec, Share } from '../kinds/objects.ts';

export interface RemainderRotation {
  /**
   * Returns a function that maps a cluster's index to its rank for the workload `feed`. If clusters tie for a replica
   * that rounding has left over, the lowest rank wins.
   */
  ranksFor(feed: Feed): (cluster: number) => number;
  /**
   * Records how the replicas of the workload `feed` are now divided. This updates the count of how often each cluster's
   * share has been rounded up, which breaks ties for workloads that are divided later.
   */
  record(feed: Feed, shares: readonly Share[]): void;
}

export const countRoundedUp = (base: BaseSpec | undefined): number =>
  Object.values(base?.shares ?? {}).filter(({ isRoundedUp }) => isRoundedUp).length;

/**
 * Creates the tie-breaker that decides, for the workloads of one Subscription, which cluster gets a replica that
 * rounding has left over.
 * @param countElsewhere returns a cluster's number of rounded-up shares in other Subscriptions. It is called at most
 *   once per cluster, and only if there is a tie.
 */
export function remainderRotation<T extends { readonly base: BaseSpec | undefined }>(
  clusters: readonly T[],
  countElsewhere: (cluster: T) => number,
): RemainderRotation {
  const own = clusters.map(({ base }) => countRoundedUp(base));
  let elsewhere: readonly number[] | undefined;
  return {
    ranksFor(feed) {
      // For each workload, the tie-breaking order of the clusters starts at an offset that is chosen by a hash.
      // Otherwise Subscriptions that are scheduled at the same time would see the same ties and all pick the same
      // cluster.
      const offset = parseInt(shortDigest(feedId(feed)).slice(0, 8), 16);
      return (i) => {
        elsewhere ??= clusters.map(countElsewhere);
        return (own[i] ?? 0) + (elsewhere[i] ?? 0) + ((i + offset) % clusters.length) / clusters.length;
      };
    },
    record(feed, shares) {
      const id = feedId(feed);
      for (const [i, { base }] of clusters.entries())
        own[i] = (own[i] ?? 0) + (shares[i]?.isRoundedUp ? 1 : 0) - (base?.shares?.[id]?.isRoundedUp ? 1 : 0);
    },
  };
}
