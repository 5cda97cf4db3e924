/** The steps by which one process stands in a `flotilla.v1` election. `fenced-election.ts` puts them in order. */
import { type Backoff, createBackoff, errorMessageOf, sleep, untilSharedMoment } from '@flotilla/base';
import type { CampaignResult, ElectionService } from '../transport/election-service.ts';
import { isForbidden, isLeaderFenced, isUnimplemented, unlessNotFound } from '../transport/errors.ts';
import { type ElectionOptions, leaseSecondsFor } from './election.ts';
import { type Acquisition, type LeaseLock, type Renewal, createLeaseLock } from './lease-object.ts';
import { type LeaseSession, openLeaseSession } from './lease-session.ts';
import { createLeaseStretch } from './lease-stretch.ts';

/** Fenced candidates never wait for the Lease object to expire, so it can last longer and be written less often. */
const leaseObjectTtls = 3;
/** A short TTL buys a fast failover, and need not cost more writes than the default one. */
const leaseObjectMinSeconds = 45;
const int32Max = 2 ** 31 - 1;

/** A won campaign, and the lease that its key is attached to. */
export interface Victory extends CampaignResult {
  readonly session: LeaseSession;
}

export interface FencedCandidate {
  readonly lock: LeaseLock;
  /** Returns the schedule on which to renew the Lease object that was acquired last. */
  lockRenewal(): Renewal;
  /** Takes a new lease, and resolves once its key leads. After a failure the lease is revoked. */
  campaign(signal: AbortSignal): Promise<Victory>;
  /** Writes the Lease object with the victory's fence. Returns undefined if an unfenced candidate holds it. */
  acquireLock(victory: Victory, signal: AbortSignal): Promise<Acquisition | undefined>;
  /** Repeats a call until it succeeds, the signal is aborted, or it fails in a way that no repetition can change. */
  retrying<T>(call: () => Promise<T>, signal: AbortSignal): Promise<T>;
  createPauses(): Backoff;
}

export function createFencedCandidate(elections: ElectionService, options: ElectionOptions): FencedCandidate {
  const { client, name, identity, ttlSeconds, replication, clock, randomness, logger } = options;
  const usualLockSeconds = Math.min(Math.max(leaseObjectMinSeconds, leaseObjectTtls * ttlSeconds), int32Max);
  let lockSeconds = usualLockSeconds;
  const lock = createLeaseLock({ ...options, durationSeconds: () => lockSeconds, isFenced: true });
  const createPauses = (): Backoff => createBackoff({ initialMs: 100, maxMs: 1000 }, randomness);
  /** Leases of this process that may still exist, because revoking them is best effort. */
  const earlierLeases = new Set<bigint>();
  /** Only until the first victory: two live processes with one identity would otherwise depose each other for ever. */
  let replacesPredecessor = replication !== undefined;

  const stretch = createLeaseStretch(ttlSeconds);
  /** A candidate that has not described its replicas may rely on its TTL, as one that holds an address does. */
  const chooseLease = () =>
    replication && !replication.isSoleReplica() && options.endsTermOnExpiry !== true
      ? { ttlSeconds: stretch.ttlSeconds(), usualSeconds: ttlSeconds, onLost: stretch.note }
      : { ttlSeconds: leaseSecondsFor(options) };

  const retrying: FencedCandidate['retrying'] = async (call, signal) => {
    const pauses = createPauses();
    for (;;) {
      try {
        return await call();
      } catch (error) {
        if (signal.aborted || isUnimplemented(error) || isLeaderFenced(error)) throw error;
        // A missing permission does not go away by itself, so it is worth a warning.
        const level = isForbidden(error) ? 'warn' : 'debug';
        logger[level]('failed to campaign; retrying', { election: name, reason: errorMessageOf(error) });
        await sleep(clock, pauses.nextMs(), signal);
      }
    }
  };

  /**
   * Revokes the leader's lease while it is an earlier one of this replica. That is safe even if its holder lives: the holder's
   * fence ends with the lease.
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
    lockRenewal: () => ({
      delayMs: () => untilSharedMoment(clock, (usualLockSeconds * 1000) / 2),
      deadlineMs: 0.9 * lockSeconds * 1000,
    }),
    retrying,
    createPauses,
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
        session.renewWhileBusy(replication?.otherApiServers);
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
      // A long lease is meant to outlast a long stall, which it can't do if the Lease object runs out first.
      lockSeconds = Math.min(Math.max(usualLockSeconds, session.requestedSeconds), int32Max);
      const signal = AbortSignal.any([stopped, session.signal]);
      return retrying(() => lock.acquire(client.withFence(fence), signal), signal);
    },
  };
}
