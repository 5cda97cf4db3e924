/** Clusters with an equal claim to a replica take turns: it goes to the one with the fewest shares that are rounded up. */
import { type Feed, feedId, shortDigest } from '../kinds/feed.ts';
import type { BaseSpec, Share } from '../kinds/objects.ts';

export interface RemainderTurns {
  /** Returns the rank of each cluster, by its index, for a replica of this feed. */
  ranksFor(feed: Feed): (cluster: number) => number;
  /** Counts a feed's new shares, in place of its old ones, for the feeds that are divided after it. */
  record(feed: Feed, shares: readonly Share[]): void;
}

export const countRoundedUp = (base: BaseSpec | undefined): number =>
  Object.values(base?.shares ?? {}).filter(({ isRoundedUp }) => isRoundedUp).length;

/** @param countElsewhere is called at most once for each cluster, and only if there is a tie */
export function remainderTurns<T extends { readonly base: BaseSpec | undefined }>(
  clusters: readonly T[],
  countElsewhere: (cluster: T) => number,
): RemainderTurns {
  const own = clusters.map(({ base }) => countRoundedUp(base));
  let elsewhere: readonly number[] | undefined;
  return {
    ranksFor(feed) {
      // Subscriptions that are scheduled at the same moment see the same counts, so each feed begins at a cluster of its own.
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
