/**
 * The interface between the elector and an election method: `fenced-election.ts` over `flotilla.v1`, or
 * `plain-election.ts` over Lease objects for servers without it.
 */
import { type Clock, type Logger, type Randomness, sleep, untilSharedMoment } from '@flotilla/base';
import type { ApiClient } from '../client/client.ts';
import { longLeaseSeconds } from '../renewal/backup-renewal.ts';
import type { Fence } from '../transport/transport.ts';

/** Describes the replicas of a program whose replicas keep their identities across restarts. */
export interface Replication {
  /** True while no other replica exists. It is asked every 2 s for as long as it returns true. */
  isSoleReplica(): boolean;
  /** `host:port` of further API servers, through which the lease is renewed if the usual one shares a busy process with the leader. */
  readonly otherApiServers?: (() => readonly string[]) | undefined;
}

/** A short lease buys a fast failover, which is worth nothing without another replica. */
export function leaseSecondsFor({
  ttlSeconds,
  replication,
}: Pick<ElectionOptions, 'ttlSeconds' | 'replication'>): number {
  return replication?.isSoleReplica() === true ? Math.max(ttlSeconds, longLeaseSeconds) : ttlSeconds;
}

/** Resolves, with the reason to give up a long lease, once a second replica exists or the signal is aborted. */
export async function untilReplicated({ replication, clock }: ElectionOptions, signal: AbortSignal): Promise<string> {
  while (!signal.aborted && replication?.isSoleReplica() === true)
    await sleep(clock, untilSharedMoment(clock, 2000), signal);
  return 'a second replica needs a short lease';
}

export interface ElectionOptions {
  readonly client: ApiClient;
  /** The election's name, and that of its Lease object in kube-system. */
  readonly name: string;
  /** The candidate's name, unique to each process. */
  readonly identity: string;
  /** The lease TTL: how long after a leader's crash another candidate can take over. */
  readonly ttlSeconds: number;
  readonly replication?: Replication | undefined;
  readonly endsTermOnExpiry?: boolean | undefined;
  readonly clock: Clock;
  readonly randomness: Randomness;
  readonly logger: Logger;
}

/** Acquired leadership, renewed in the background until it is lost or released. */
export interface Leadership {
  /** Absent: nothing keeps a deposed leader from writing. */
  readonly fence: Fence | undefined;
  /** A store revision at which this candidate was the leader. All writes of earlier leaders precede it. */
  readonly electedRevision: number;
  /** True while the leader campaigns again to continue its term. */
  readonly isInterrupted: boolean;
  /** Resolves with the reason when the leadership is lost; never rejects. */
  readonly lost: Promise<string>;
  /** Stops renewing, so that another candidate can take over at once. Best effort; never rejects. */
  release(): Promise<void>;
}

export interface Election {
  /**
   * Resolves once this candidate leads, retrying while the server is unreachable. Rejects when the signal is aborted,
   * or with `API_UNIMPLEMENTED` if the server has no election service.
   */
  win(signal: AbortSignal): Promise<Leadership>;
}
