/**
 * The individual steps that one candidate takes in a `flotilla.v1` leader election. `fenced-election.ts` runs the steps
 * in order.
 */
import { isBuiltinElection } from '@flotilla/api';
import { errorMessageOf, untilSharedMoment, retry } from '@flotilla/base';
import type { CampaignResult, ElectionService } from '../transport/election-service.ts';
import { isForbidden, isLeaderFenced, isUnimplemented, unlessNotFound } from '../transport/errors.ts';
import { type ElectionOptions, campaignFailureLevel, leaseSecondsFor } from './election.ts';
import { type Acquisition, type LeaseLock, type Renewal, createLeaseLock } from './lease-object.ts';
import { type LeaseSession, openLeaseSession } from './lease-session.ts';
import { createLeaseStretch } from './lease-stretch.ts';

/**
 * The duration of the Lease object, as a multiple of the election's TTL. Failover between candidates that use fencing
 * tokens does not wait for the Lease object to expire, so that object can last longer than the TTL and be renewed less
 * often.
 */
const leaseObjectTtls = 3;
/**
 * The minimum duration of the Lease object. With this minimum, a short TTL (for fast failover) causes no more Lease
 * writes than the default TTL does.
 */
const leaseObjectMinSeconds = 45;
const int32Max = 2 ** 31 - 1;

/** The result of winning an election, together with the lease that the winner's election key is attached to. */
export interface Victory extends CampaignResult {
  readonly session: LeaseSession;
}

export interface FencedCandidate {
  readonly lock: LeaseLock;
  /** True for the scheduler and the controller manager, which do nothing but fenced writes. */
  readonly onlyWrites: boolean;
  /** Returns the renewal schedule for the most recently acquired Lease object. */
  lockRenewal(): Renewal;
  /**
   * Obtains a new lease and campaigns with it. Resolves when this candidate has won the election. If the campaign
   * fails, the lease is revoked.
   */
  campaign(signal: AbortSignal): Promise<Victory>;
  /**
   * Acquires the Lease object by writing it with the winner's fencing token. Returns undefined if a candidate that does
   * not use fencing holds the Lease.
   */
  acquireLock(victory: Victory, signal: AbortSignal): Promise<Acquisition | undefined>;
  /** Retries a call until it succeeds, the signal is aborted, or it fails with an error that a retry cannot fix. */
  retrying<T>(call: () => Promise<T>, signal: AbortSignal): Promise<T>;
}

/** The pauses between the attempts of a campaign. */
export const campaignBackoff = { initialMs: 100, maxMs: 1000 };

export function createFencedCandidate(elections: ElectionService, options: ElectionOptions): FencedCandidate {
  const { client, name, identity, ttlSeconds, replication, clock, randomness, logger } = options;
  const usualLockSeconds = Math.min(Math.max(leaseObjectMinSeconds, leaseObjectTtls * ttlSeconds), int32Max);
  let lockSeconds = usualLockSeconds;
  const lock = createLeaseLock({ ...options, durationSeconds: () => lockSeconds, isFenced: true });
  /** The IDs of this process's earlier leases. They may still exist, because revoking a lease is best effort. */
  const earlierLeases = new Set<bigint>();
  /**
   * Whether to revoke the lease of a leader that has this candidate's identity, and is presumably its crashed
   * predecessor. This stops after the first election win. Otherwise two live processes with the same identity would
   * depose each other forever.
   */
  let replacesPredecessor = replication !== undefined;
  const onlyWrites = isBuiltinElection(name) && !options.endsTermOnExpiry;

  const stretch = createLeaseStretch(ttlSeconds);
  /**
   * Chooses the TTL of the next lease. The TTL is never extended for a candidate without the `replication` option,
   * because such a candidate may depend on the exact TTL, for example if it holds an IP address.
   */
  const chooseLease = () =>
    replication && !replication.isSoleReplica() && !options.endsTermOnExpiry
      ? { ttlSeconds: stretch.ttlSeconds(), usualSeconds: ttlSeconds, onLost: stretch.note }
      : { ttlSeconds: leaseSecondsFor(options), endsEarly: options.endsTermOnExpiry };

  const retrying: FencedCandidate['retrying'] = (call, signal) =>
    retry(call, {
      clock,
      randomness,
      signal,
      backoff: campaignBackoff,
      retries: (error) => !signal.aborted && !isUnimplemented(error) && !isLeaderFenced(error),
      onRetry(error, attempt) {
        const fields = { election: name, reason: errorMessageOf(error) };
        logger[campaignFailureLevel(error, attempt)]('failed to campaign; retrying', fields);
      },
    });

  /**
   * Revokes the current leader's lease if it is an earlier lease of this replica, and repeats that for the next leader.
   * This is safe even if the holder is still alive, because revoking a lease also invalidates its fencing token.
   */
  const revokeStaleLeases = async (own: bigint, signal: AbortSignal): Promise<void> => {
    try {
      while (replacesPredecessor || earlierLeases.size > 0) {
        const leader = await elections.readLeader(name, { signal });
        if (leader?.identity !== identity || leader.lease === own) return;
        if (!replacesPredecessor && !earlierLeases.has(leader.lease)) return;
        logger.info('revoking an earlier lease of this replica', { election: name, identity });
        await unlessNotFound(elections.revoke(leader.lease, { signal }));
      }
    } catch (error) {
      if (!isForbidden(error)) throw error;
      logger.warn('not allowed to revoke an earlier lease; it will expire', { election: name, reason: error.message });
    }
  };

  return {
    lock,
    onlyWrites,
    lockRenewal: () => ({
      delayMs: () => untilSharedMoment(clock, (usualLockSeconds * 1000) / 2),
      deadlineMs: 0.9 * lockSeconds * 1000,
    }),
    retrying,
    async campaign(stopped) {
      const granting = { ...chooseLease(), elections, clock, logger, signal: stopped };
      const session = await retrying(() => openLeaseSession(granting), stopped);
      const { lease } = session;
      const failed = new AbortController();
      const signal = AbortSignal.any([stopped, session.signal, failed.signal]);
      try {
        // After a lost connection the campaign resumes with the same lease, so the candidate keeps its place in the queue.
        const [result] = await Promise.all([
          retrying(() => elections.campaign({ name, identity, lease }, { signal }), signal),
          retrying(() => revokeStaleLeases(lease, signal), signal),
        ]);
        replacesPredecessor = false;
        earlierLeases.clear();
        session.renewWhileBusy(replication?.otherApiServers, onlyWrites ? replication?.storeMember : undefined);
        // A leader that gave up its lease would queue behind the standbys.
        if (onlyWrites) session.awaitSlowResponses();
        return { ...result, session };
      } catch (error) {
        failed.abort();
        await session.close();
        throw error;
      } finally {
        earlierLeases.add(lease);
      }
    },
    acquireLock({ fence, session }, stopped) {
      // The Kubernetes Lease object must last at least as long as the etcd-style lease of the election. A long election
      // lease is meant to survive a long stall of the leader, and the Lease object must not expire during that stall.
      lockSeconds = Math.min(Math.max(usualLockSeconds, session.requestedSeconds), int32Max);
      const signal = AbortSignal.any([stopped, session.signal]);
      return retrying(() => lock.acquire(client.withFence(fence), signal), signal);
    },
  };
}
