/**
 * Leader election through the `flotilla.v1` service. A candidate keeps a lease alive and attaches an election key to
 * it. The key's create revision is the fence (fencing token) of the term. Once the key is deleted, every write that
 * carries the fence fails, so two leaders can never both write, regardless of clock skew.
 *
 * Kubernetes' own components elect a leader only through the Lease object, so the winner must acquire that object too.
 * While such a component holds the Lease object, this candidate does not campaign. The server rejects unfenced writes
 * from a user that is a candidate, and the holder may authenticate as the same user.
 */
import { endAfter, retry, poll } from '@flotilla/base';
import type { ElectionService } from '../transport/election-service.ts';
import { isUnimplemented } from '../transport/errors.ts';
import { campaignBackoff, createFencedCandidate } from './candidate.ts';
import type { Election, ElectionOptions, Leadership } from './election.ts';
import { keepLeadership } from './fenced-leadership.ts';

/**
 * How often a candidate checks whether the Lease object has become free. This is the same as kube-scheduler's
 * `retryPeriod`.
 */
const pollMs = 2000;

export function fencedElection(elections: ElectionService, options: ElectionOptions): Election {
  const { name, clock, randomness, logger } = options;
  const candidate = createFencedCandidate(elections, options);

  const untilLeaseIsFree = async (signal: AbortSignal): Promise<void> => {
    let polls = 0;
    const isFree = async (): Promise<boolean> => {
      const isHeld = await candidate.retrying(() => candidate.lock.isHeldByAnother(signal), signal);
      if (isHeld && polls++ === 0) logger.info('another candidate holds the Lease; waiting', { election: name });
      return !isHeld;
    };
    await poll(isFree, { clock, signal, interval: pollMs });
  };

  const campaign = async (signal: AbortSignal): Promise<Leadership> => {
    for (;;) {
      await untilLeaseIsFree(signal);
      const victory = await candidate.campaign(signal);
      const acquisition = await candidate
        .acquireLock(victory, signal)
        .catch((error: unknown) => endAfter(error, [() => victory.session.close()]));
      if (acquisition) return keepLeadership({ victory, acquisition }, { ...options, candidate, stopped: signal });
      await victory.session.close();
    }
  };

  return {
    win: (signal) =>
      retry(() => campaign(signal), {
        clock,
        randomness,
        signal,
        backoff: campaignBackoff,
        retries: (error) => !isUnimplemented(error),
        warning: { logger, message: 'restarting the campaign', fields: { election: name } },
      }),
  };
}
