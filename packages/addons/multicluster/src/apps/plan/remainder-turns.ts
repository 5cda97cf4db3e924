/**
 * Breaks ties between clusters that have an equal claim to a leftover replica. The replica goes to the cluster with the
 * fewest rounded-up shares, so that clusters take turns.
 */
import { type Feed, feedId, shortDigest } from '../kinds/feed.ts';
import type { BaseSpec, Share } from '../kinds/objects.ts';

export interface RemainderTurns {
  /**
   * Returns a function that maps a cluster's index to its rank for a leftover replica of this feed. The lowest rank
   * wins.
   */
  ranksFor(feed: Feed): (cluster: number) => number;
  /**
   * Replaces a feed's old shares with its new shares in the counts of rounded-up shares, so that feeds that are divided
   * later take them into account.
   */
  record(feed: Feed, shares: readonly Share[]): void;
}

export const countRoundedUp = (base: BaseSpec | undefined): number =>
  Object.values(base?.shares ?? {}).filter(({ isRoundedUp }) => isRoundedUp).length;

/**
 * Creates the tie-breaker for the feeds of one Subscription.
 * @param countElsewhere returns a cluster's number of rounded-up shares in other Subscriptions. It is called at most
 *   once per cluster, and only if there is a tie.
 */
export function remainderTurns<T extends { readonly base: BaseSpec | undefined }>(
  clusters: readonly T[],
  countElsewhere: (cluster: T) => number,
): RemainderTurns {
  const own = clusters.map(({ base }) => countRoundedUp(base));
  let elsewhere: readonly number[] | undefined;
  return {
    ranksFor(feed) {
      // Each feed starts at a different cluster, chosen by a hash. Otherwise Subscriptions that are scheduled at the
      // same time would see the same counts and all pick the same cluster.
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
