/**
 * Leadership over `flotilla.v1`: a lease kept alive, and an election key under it whose create revision is the fence of the
 * term. When the key is gone, every write that carries the fence fails, so two leaders never both write, whatever their clocks
 * do.
 *
 * Kubernetes' components know only the Lease object, so the winner must also acquire that. While one of them holds it, we don't even
 * campaign: the server rejects a candidate's unfenced writes, and the holder may be the same user.
 */
import { type Backoff, createBackoff, messageOf, sleep, untilSharedMoment } from '@flotilla/base';
import { revisionOf } from '../client/keys.ts';
import type { ElectionService } from '../transport/election-service.ts';
import { isForbidden, isLeaderFenced, isUnimplemented } from '../transport/errors.ts';
import type { Election, ElectionOptions, Leadership } from './election.ts';
import { createLeaseLock } from './lease-object.ts';
import { type LeaseSession, openLeaseSession } from './lease-session.ts';

/** Fenced candidates never wait for the Lease object to expire, so it can last longer and be written less often. */
const leaseObjectTtls = 3;
/** A short TTL buys a fast failover, and need not cost more writes than the default one. */
const leaseObjectMinSeconds = 45;
const int32Max = 2 ** 31 - 1;
/** kube-scheduler's `retryPeriod`. */
const pollMs = 2000;

export function fencedElection(elections: ElectionService, options: ElectionOptions): Election {
  const { client, name, identity, ttlSeconds, clock, randomness, logger } = options;
  const durationSeconds = Math.min(Math.max(leaseObjectMinSeconds, leaseObjectTtls * ttlSeconds), int32Max);
  const lock = createLeaseLock({ ...options, durationSeconds, isFenced: true });
  const renewal = {
    delayMs: () => untilSharedMoment(clock, (durationSeconds * 1000) / 2),
    deadlineMs: 0.9 * durationSeconds * 1000,
  };
  const pauses = (): Backoff => createBackoff({ initialMs: 100, maxMs: 1000 }, randomness);

  const retrying = async <T>(call: () => Promise<T>, signal: AbortSignal): Promise<T> => {
    const backoff = pauses();
    for (;;) {
      try {
        return await call();
      } catch (error) {
        if (signal.aborted || isUnimplemented(error) || isLeaderFenced(error)) throw error;
        // A missing permission does not go away by itself, so it is worth a warning.
        const level = isForbidden(error) ? 'warn' : 'debug';
        logger[level]('failed to campaign; retrying', { election: name, reason: messageOf(error) });
        await sleep(clock, backoff.nextMs(), signal);
      }
    }
  };

  const untilLeaseIsFree = async (signal: AbortSignal): Promise<void> => {
    for (let polls = 0; await retrying(() => lock.isHeldByAnother(signal), signal); polls++) {
      if (polls === 0) logger.info('another candidate holds the Lease; waiting', { election: name });
      await sleep(clock, pollMs, signal);
      signal.throwIfAborted();
    }
  };

  /**
   * After a lost connection the campaign resumes with the same lease, so the candidate keeps its key and its place in
   * the queue. Returns undefined if an unfenced candidate has taken the Lease object meanwhile.
   */
  const campaign = async (session: LeaseSession, stopped: AbortSignal): Promise<Leadership | undefined> => {
    const signal = AbortSignal.any([stopped, session.signal]);
    const candidacy = { name, identity, lease: session.lease };
    const { fence, electedRevision } = await retrying(() => elections.campaign(candidacy, { signal }), signal);
    const fenced = client.withFence(fence);
    const acquired = await retrying(() => lock.acquire(fenced, signal), signal);
    if (!acquired) return undefined;
    const stop = new AbortController();
    const held = lock.hold(fenced, renewal, stop.signal);
    return {
      fence,
      // An unfenced leader may have written after this election was won.
      electedRevision: acquired.followsUnfenced ? revisionOf(acquired.lease.metadata.resourceVersion) : electedRevision,
      lost: Promise.race([reasonOf(session.signal), held]),
      async release() {
        stop.abort();
        // The election key is attached to the lease, so revoking the lease gives up the leadership.
        await Promise.all([session.close(), held]);
      },
    };
  };

  return {
    async win(signal) {
      const backoff = pauses();
      for (;;) {
        signal.throwIfAborted();
        await untilLeaseIsFree(signal);
        let session: LeaseSession | undefined;
        try {
          session = await openLeaseSession({ elections, ttlSeconds, clock, logger, signal });
          const leadership = await campaign(session, signal);
          if (leadership) return leadership;
          await session.close();
        } catch (error) {
          await session?.close();
          if (isUnimplemented(error)) throw error;
          if (!signal.aborted) logger.warn('restarting the campaign', { election: name, reason: messageOf(error) });
          await sleep(clock, backoff.nextMs(), signal);
        }
      }
    },
  };
}

function reasonOf(signal: AbortSignal): Promise<string> {
  return new Promise((resolve) => {
    const tell = (): void => resolve(messageOf(signal.reason));
    if (signal.aborted) tell();
    else signal.addEventListener('abort', tell, { once: true });
  });
}
