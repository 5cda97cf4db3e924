/**
 * The interface between the leader elector and an election method. There are two methods: `fenced-election.ts` uses the
 * `flotilla.v1` service, and `plain-election.ts` uses only a Lease object.
 */
import { type Clock, type Logger, type Randomness, errorCodeOf, untilSharedMoment, repeat } from '@flotilla/base';
import type { ApiClient } from '../client/client.ts';
import { longLeaseSeconds } from '../renewal/backup-renewal.ts';
import type { StoreMemberAccess } from '../renewal/renewal-order.ts';
import { isForbidden, isNotFound, isUnauthorized } from '../transport/errors.ts';
import type { Fence } from '../transport/transport.ts';

export const defaultLeaseNamespace = 'kube-system';

/** Returns the log level for a failed campaign: `warn` if retrying is unlikely to help, and for every 30th attempt. */
export function campaignFailureLevel(error: unknown, attempt: number): 'warn' | 'debug' {
  const lacksNamespace = isNotFound(error) && error.status.details?.kind === 'namespaces';
  const lacksCredential = isUnauthorized(error) || errorCodeOf(error) === 'EXEC_PLUGIN_FAILED';
  return lacksNamespace || lacksCredential || isForbidden(error) || attempt % 30 === 0 ? 'warn' : 'debug';
}

/** Tells the elector how a program is replicated. Use it only if each replica keeps its identity across restarts. */
export interface Replication {
  /**
   * Returns true if no other replica exists. The elector polls this function every 2 s for as long as it returns true.
   */
  isSoleReplica(): boolean;
  /**
   * Returns the `host:port` of other API servers. The lease is also renewed through them if the leader's usual API
   * server runs in the same process as the leader and that process is busy.
   */
  readonly otherApiServers?: (() => readonly string[]) | undefined;
  /** @internal The store member at which the scheduler and the controller manager renew their leases while busy. */
  readonly storeMember?: StoreMemberAccess | undefined;
}

/**
 * Returns the lease TTL to request. A sole replica gets a long TTL, because a short TTL only serves fast failover and
 * there is no replica to fail over to.
 */
export function leaseSecondsFor({
  ttlSeconds,
  replication,
}: Pick<ElectionOptions, 'ttlSeconds' | 'replication'>): number {
  return replication?.isSoleReplica() === true ? Math.max(ttlSeconds, longLeaseSeconds) : ttlSeconds;
}

/**
 * Waits until a second replica exists or the signal is aborted. A sole replica holds a lease with a long TTL, and must
 * give it up when a second replica appears. Returns the reason to log when the lease is given up.
 */
export async function untilReplicated({ replication, clock }: ElectionOptions, signal: AbortSignal): Promise<string> {
  const check = () => (replication?.isSoleReplica() === true ? { delayMs: untilSharedMoment(clock, 2000) } : 'stop');
  await repeat(check, { clock, signal, periodMs: 2000 });
  return 'a second replica needs a short lease';
}

export interface ElectionOptions {
  readonly client: ApiClient;
  /** The name of the election, which is also the name of its Lease object. */
  readonly name: string;
  readonly leaseNamespace: string;
  /** The candidate's name, unique to each process. */
  readonly identity: string;
  /** The lease TTL: how long after a leader's crash another candidate can take over. */
  readonly ttlSeconds: number;
  readonly replication?: Replication | undefined;
  readonly endsTermOnExpiry: boolean;
  readonly clock: Clock;
  readonly randomness: Randomness;
  readonly logger: Logger;
}

/** The leadership that a candidate has won. It is renewed in the background until it is lost or released. */
export interface Leadership {
  /** The fencing token for this leader's writes. */
  readonly fence: Fence;
  /** A store revision at which this candidate was the leader. All writes of earlier leaders precede it. */
  readonly electedRevision: number;
  /**
   * True while the leadership is in doubt, for example after the lease expired, and the leader is campaigning again to
   * continue its term.
   */
  readonly isInterrupted: boolean;
  /** Resolves with the reason when the leadership is lost; never rejects. */
  readonly lost: Promise<string>;
  /**
   * Gives up the leadership, so that another candidate can take over immediately. This is best effort, and the promise
   * never rejects.
   */
  release(): Promise<void>;
}

export interface Election {
  /**
   * Campaigns until this candidate is the leader, and retries while the server is unreachable. Rejects when the signal
   * is aborted, or with `API_UNIMPLEMENTED` if the server has no election service.
   */
  win(signal: AbortSignal): Promise<Leadership>;
}
