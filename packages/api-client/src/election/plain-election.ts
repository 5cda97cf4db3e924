/**
 * Leadership by the Lease object alone, for API servers without `flotilla.v1`. It does not fence: a leader that was paused may write
 * for a moment after another has begun. As in client-go, a leader that could not renew for two thirds of the duration steps down.
 */
import { messageOf, sleep, timeoutSignal } from '@flotilla/base';
import { revisionOf } from '../client/keys.ts';
import { isForbidden } from '../transport/errors.ts';
import type { Election, ElectionOptions, Leadership } from './election.ts';
import { type Acquisition, createLeaseLock } from './lease-object.ts';
import { farewell, revokeTimeoutMs } from './lease-session.ts';

export function plainElection(options: ElectionOptions): Election {
  const { client, name, ttlSeconds, clock, randomness, logger } = options;
  const lock = createLeaseLock({ ...options, durationSeconds: ttlSeconds, isFenced: false });
  const retryMs = (ttlSeconds * 1000) / 5;

  const leadershipOf = ({ lease }: Acquisition): Leadership => {
    const stop = new AbortController();
    const lost = lock.hold(client, { delayMs: () => retryMs, deadlineMs: (ttlSeconds * 1000 * 2) / 3 }, stop.signal);
    return {
      fence: undefined,
      electedRevision: revisionOf(lease.metadata.resourceVersion),
      lost,
      async release() {
        stop.abort();
        await lost;
        await farewell(lock.release(timeoutSignal(revokeTimeoutMs)), logger);
      },
    };
  };

  return {
    async win(signal) {
      logger.warn('the API server does not support fencing; using a plain Lease', { election: name });
      for (;;) {
        signal.throwIfAborted();
        try {
          const acquired = await lock.acquire(client, signal);
          if (acquired) return leadershipOf(acquired);
        } catch (error) {
          // A missing permission does not go away by itself, so it is worth a warning.
          const level = isForbidden(error) ? 'warn' : 'debug';
          if (!signal.aborted)
            logger[level]('failed to acquire the Lease', { election: name, reason: messageOf(error) });
        }
        await sleep(clock, retryMs * (1 + 0.2 * randomness.next()), signal);
      }
    },
  };
}
