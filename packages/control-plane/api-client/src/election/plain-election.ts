/**
 * Leader election that uses only the Lease object, for API servers without the `flotilla.v1` service. There is no
 * fencing, so a leader that was paused may still write briefly after another leader has taken over. As in client-go, a
 * leader steps down if it could not renew the Lease for two thirds of the Lease's duration.
 */
import { errorMessageOf, sleep, timeoutSignal } from '@flotilla/base';
import { parseResourceVersion } from '../client/keys.ts';
import {
  type Election,
  type ElectionOptions,
  type Leadership,
  campaignFailureLevel,
  leaseSecondsFor,
  untilReplicated,
} from './election.ts';
import { type Acquisition, type LeaseLock, createLeaseLock } from './lease-object.ts';
import { awaitBestEffort, revokeTimeoutMs } from './lease-session.ts';

export function plainElection(options: ElectionOptions): Election {
  const { client, name, ttlSeconds, clock, randomness, logger } = options;
  const retryMs = (ttlSeconds * 1000) / 5;

  const leadershipOf = ({ lease }: Acquisition, lock: LeaseLock, durationSeconds: number): Leadership => {
    const stop = new AbortController();
    const held = lock.hold(
      client,
      { delayMs: () => retryMs, deadlineMs: (durationSeconds * 1000 * 2) / 3 },
      stop.signal,
    );
    return {
      fence: undefined,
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
      logger.warn('the API server does not support fencing for this client; using a plain Lease', { election: name });
      const durationSeconds = leaseSecondsFor(options);
      const lock = createLeaseLock({ ...options, durationSeconds: () => durationSeconds, isFenced: false });
      for (let attempt = 1; ; attempt++) {
        signal.throwIfAborted();
        try {
          const acquired = await lock.acquire(client, signal);
          if (acquired) return leadershipOf(acquired, lock, durationSeconds);
        } catch (error) {
          const level = campaignFailureLevel(error, attempt);
          if (!signal.aborted)
            logger[level]('failed to acquire the Lease', { election: name, reason: errorMessageOf(error) });
        }
        await sleep(clock, retryMs * (1 + 0.2 * randomness.next()), signal);
      }
    },
  };
}
