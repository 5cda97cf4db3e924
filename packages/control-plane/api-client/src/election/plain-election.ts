/**
 * Leadership by the Lease object alone, for API servers without `flotilla.v1`. It does not fence: a leader that was paused may write
 * for a moment after another has begun. As in client-go, a leader that could not renew for two thirds of the duration steps down.
 */
import { errorMessageOf, sleep, timeoutSignal } from '@flotilla/base';
import { parseResourceVersion } from '../client/keys.ts';
import { isForbidden } from '../transport/errors.ts';
import { type Election, type ElectionOptions, type Leadership, leaseSecondsFor, untilReplicated } from './election.ts';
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
      logger.warn('the API server does not support fencing; using a plain Lease', { election: name });
      const durationSeconds = leaseSecondsFor(options);
      const lock = createLeaseLock({ ...options, durationSeconds: () => durationSeconds, isFenced: false });
      for (;;) {
        signal.throwIfAborted();
        try {
          const acquired = await lock.acquire(client, signal);
          if (acquired) return leadershipOf(acquired, lock, durationSeconds);
        } catch (error) {
          // A missing permission does not go away by itself, so it is worth a warning.
          const level = isForbidden(error) ? 'warn' : 'debug';
          if (!signal.aborted)
            logger[level]('failed to acquire the Lease', { election: name, reason: errorMessageOf(error) });
        }
        await sleep(clock, retryMs * (1 + 0.2 * randomness.next()), signal);
      }
    },
  };
}
