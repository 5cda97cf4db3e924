/**
 * Leadership over `flotilla.v1`: a lease kept alive, and an election key under it whose create revision is the fence of the
 * term. When the key is gone, every write that carries the fence fails, so two leaders never both write, whatever their clocks
 * do.
 *
 * Kubernetes' components know only the Lease object, so the winner must also acquire that. While one of them holds it, we don't even
 * campaign: the server rejects a candidate's unfenced writes, and the holder may be the same user.
 */
import { errorMessageOf, sleep } from '@flotilla/base';
import type { ElectionService } from '../transport/election-service.ts';
import { isUnimplemented } from '../transport/errors.ts';
import { type Victory, createFencedCandidate } from './candidate.ts';
import type { Election, ElectionOptions } from './election.ts';
import { keepLeadership } from './fenced-leadership.ts';

/** kube-scheduler's `retryPeriod`. */
const pollMs = 2000;

export function fencedElection(elections: ElectionService, options: ElectionOptions): Election {
  const { name, clock, logger } = options;
  const candidate = createFencedCandidate(elections, options);

  const untilLeaseIsFree = async (signal: AbortSignal): Promise<void> => {
    for (let polls = 0; await candidate.retrying(() => candidate.lock.isHeldByAnother(signal), signal); polls++) {
      if (polls === 0) logger.info('another candidate holds the Lease; waiting', { election: name });
      await sleep(clock, pollMs, signal);
      signal.throwIfAborted();
    }
  };

  return {
    async win(signal) {
      const pauses = candidate.createPauses();
      for (;;) {
        signal.throwIfAborted();
        await untilLeaseIsFree(signal);
        let victory: Victory | undefined;
        try {
          victory = await candidate.campaign(signal);
          const acquisition = await candidate.acquireLock(victory, signal);
          if (acquisition) return keepLeadership({ victory, acquisition }, { ...options, candidate, stopped: signal });
          await victory.session.close();
        } catch (error) {
          await victory?.session.close();
          if (isUnimplemented(error)) throw error;
          if (!signal.aborted)
            logger.warn('restarting the campaign', { election: name, reason: errorMessageOf(error) });
          await sleep(clock, pauses.nextMs(), signal);
        }
      }
    },
  };
}
