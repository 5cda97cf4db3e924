/**
 * Leader election through the `flotilla.v1` service. A candidate keeps a lease alive and attaches an election key to
 * it. The key's create revision is the fence (fencing token) of the term. Once the key is deleted, every write that
 * carries the fence fails, so two leaders can never both write, regardless of clock skew.
 *
 * Kubernetes' own components elect a leader only through the Lease object, so the winner must acquire that object too.
 * While such a component holds the Lease object, this candidate does not campaign. The server rejects unfenced writes
 * from a user that is a candidate, and the holder may authenticate as the same user.
 */
import { errorMessageOf, sleep } from '@flotilla/base';
import type { ElectionService } from '../transport/election-service.ts';
import { isUnimplemented } from '../transport/errors.ts';
import { type Victory, createFencedCandidate } from './candidate.ts';
import type { Election, ElectionOptions } from './election.ts';
import { keepLeadership } from './fenced-leadership.ts';

/**
 * How often a candidate checks whether the Lease object has become free. This is the same as kube-scheduler's
 * `retryPeriod`.
 */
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
