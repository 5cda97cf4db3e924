/**
 * Lengthens a candidate's lease while the cluster is too slow for a short one. A lease that expires before its campaign has ended is
 * of no use, and each new campaign adds to the load that made it expire.
 */
import type { LeaseEnding } from './lease-session.ts';

export interface LeaseStretch {
  /** Returns the TTL to ask for, in seconds. */
  ttlSeconds(): number;
  note(ending: LeaseEnding): void;
}

/** This stays below the lease of a sole replica, so that a renewal thread runs. */
const longestSeconds = 60;

/** The first lease that is lost to slowness changes nothing, and each further one in a row doubles the TTL. */
export function createLeaseStretch(usualSeconds: number): LeaseStretch {
  let losses = 0;
  return {
    ttlSeconds: () => Math.max(usualSeconds, Math.min(usualSeconds * 2 ** (losses - 1), longestSeconds)),
    note: (ending) => void (losses = ending === 'too slow' ? losses + 1 : 0),
  };
}
