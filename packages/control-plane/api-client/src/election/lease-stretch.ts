/**
 * Extends (stretches) the TTL of a candidate's lease while the cluster is too slow for a short TTL. A lease that
 * expires before its campaign has finished is useless, and each new campaign adds to the load that made the lease
 * expire.
 */
import type { LeaseEnding } from './lease-session.ts';

export interface LeaseStretch {
  /** Returns the TTL to request for the next lease, in seconds. */
  ttlSeconds(): number;
  note(ending: LeaseEnding): void;
}

/**
 * The longest TTL to which an election lease is extended on a slow cluster. It must stay below `longLeaseSeconds`, the
 * TTL of a sole replica. Only shorter leases are renewed by a worker thread while the main thread is busy.
 */
const longestSeconds = 60;

/**
 * Creates a tracker that chooses the TTL of the next lease. It counts how many leases in a row were lost because the
 * cluster was slow. The first loss leaves the TTL unchanged, and each further loss doubles it.
 */
export function createLeaseStretch(usualSeconds: number): LeaseStretch {
  let losses = 0;
  return {
    ttlSeconds: () => Math.max(usualSeconds, Math.min(usualSeconds * 2 ** (losses - 1), longestSeconds)),
    note: (ending) => void (losses = ending === 'too slow' ? losses + 1 : 0),
  };
}
