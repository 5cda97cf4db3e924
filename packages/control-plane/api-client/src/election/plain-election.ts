/**
 * Leader election that uses only the Lease object, for a candidate that can't use the `flotilla.v1` service. Flotilla's
 * API server fences the leader's writes with that Lease. On other servers, a leader that was paused may still write
 * briefly after another leader has taken over. As in client-go, a leader steps down if it could not renew the Lease for
 * two thirds of the Lease's duration.
 */
import { type Lease, leases } from '@flotilla/api';
import { errorMessageOf, timeoutSignal, poll } from '@flotilla/base';
import { parseResourceVersion } from '../client/keys.ts';
import { leaseFenceOf } from '../transport/lease-fence.ts';
import {
  type Election,
  type ElectionOptions,
  type Leadership,
  campaignFailureLevel,
  leaseSecondsFor,
  untilReplicated,
} from './election.ts';
import { type LeaseLock, createLeaseLock } from './lease-object.ts';
import { awaitBestEffort, revokeTimeoutMs } from './lease-session.ts';

export function plainElection(options: ElectionOptions): Election {
  const { client, name, ttlSeconds, clock, randomness, logger } = options;
  const retryPeriodMs = (ttlSeconds * 1000) / 5;

  /** Warns if the server accepts a dry run with the fence of a term that never existed. */
  const warnIfUnfenced = async (lease: Lease, signal: AbortSignal): Promise<void> => {
    const fence = leaseFenceOf({ ...lease, metadata: { ...lease.metadata, uid: 'none', resourceVersion: '1' } });
    const trial = client.withFence(fence).resource(leases);
    const [{ status }] = await Promise.allSettled([trial.update(lease, { dryRun: true, signal })]);
    if (status === 'fulfilled')
      logger.warn('the API server does not support fencing for this client; using a plain Lease', { election: name });
  };

  const leadershipOf = (lease: Lease, lock: LeaseLock, durationSeconds: number): Leadership => {
    const stop = new AbortController();
    const held = lock.hold(
      client,
      { delayMs: () => retryPeriodMs, deadlineMs: (durationSeconds * 1000 * 2) / 3 },
      stop.signal,
    );
    return {
      fence: leaseFenceOf(lease),
      electedRevision: parseResourceVersion(lease.metadata.resourceVersion),
      isInterrupted: false,
      lost: durationSeconds > ttlSeconds ? Promise.race([held, untilReplicated(options, stop.signal)]) : held,
      async release() {
        stop.abort();
        await held;
        await awaitBestEffort(lock.release(timeoutSignal(revokeTimeoutMs)), logger);
      },
    };
  };

  return {
    async win(signal) {
      const durationSeconds = leaseSecondsFor(options);
      const lock = createLeaseLock({ ...options, durationSeconds: () => durationSeconds, isFenced: false });
      let attempt = 0;
      const acquire = async (): Promise<Leadership | undefined> => {
        attempt++;
        try {
          const acquired = await lock.acquire(client, signal);
          if (!acquired) return undefined;
          await warnIfUnfenced(acquired.lease, AbortSignal.any([signal, timeoutSignal(Math.ceil(retryPeriodMs))]));
          return leadershipOf(acquired.lease, lock, durationSeconds);
        } catch (error) {
          const level = campaignFailureLevel(error, attempt);
          if (!signal.aborted)
            logger[level]('failed to acquire the Lease', { election: name, reason: errorMessageOf(error) });
          return undefined;
        }
      };
      // As in client-go, the jitter lengthens the period by up to a fifth.
      const interval = { initialMs: 1.2 * retryPeriodMs, maxMs: 1.2 * retryPeriodMs, jitter: 1 / 6 };
      return poll(acquire, { clock, randomness, signal, interval });
    },
  };
}
