/**
 * Maintains a fenced leadership, even if its lease expires. After an expiry the leader pauses its writes and campaigns
 * again immediately. It continues its term with a new fence if no other candidate led in between. Two facts together
 * prove that no other candidate led:
 *
 * - The server's response to a campaign names the previous winner, and the server accepts only the fence of the latest
 *   winner. If the previous winner is this leader's old key, no other fence was ever valid in between.
 * - The holder of the Lease object has not changed. So no candidate without a fence, such as a Kubernetes component,
 *   has led either.
 *
 * The term ends as soon as another leader is detected, and at the latest one lease duration after the interruption if
 * the leader has not won again. A built-in leader that still has its election key waits longer.
 */
import type { Lease } from '@flotilla/api';
import { errorMessageOf, poll } from '@flotilla/base';
import { parseResourceVersion } from '../client/keys.ts';
import { longLeaseSeconds } from '../renewal/backup-renewal.ts';
import { isLeaderFenced } from '../transport/errors.ts';
import type { FencedCandidate, Victory } from './candidate.ts';
import { type ElectionOptions, type Leadership, untilReplicated } from './election.ts';
import type { Acquisition } from './lease-object.ts';
import { createTermFence } from './term-fence.ts';

/** The part of a leadership term during which one fencing token is valid and the Lease object is renewed. */
interface Tenure {
  readonly victory: Victory;
  readonly acquisition: Acquisition;
}

interface LeadershipContext extends ElectionOptions {
  readonly candidate: FencedCandidate;
  /**
   * A signal that is aborted when the elector stops. After that, the leadership is still renewed until it is released,
   * but the leader does not campaign again after an interruption.
   */
  readonly stopped: AbortSignal;
}

interface Interruption {
  readonly reason: string;
  /**
   * True if the Kubernetes Lease object has expired, but the etcd-style lease of the election has not. The leader then
   * keeps its election key, and therefore stays ahead of the standbys in the election queue.
   */
  readonly keepsKey?: boolean;
}

/** How often a leader that is campaigning again checks whether another candidate has taken the Lease object. */
const rivalPollMs = 500;
const rivalLed = 'another candidate has led';

export function keepLeadership(first: Tenure, context: LeadershipContext): Leadership {
  const { name, identity, endsTermOnExpiry, stopped, clock, logger } = context;
  const termFence = createTermFence(name, first.victory.fence, clock);
  const released = new AbortController();
  let tenure = first;

  const keep = async (): Promise<string> => {
    for (;;) {
      const rejected = termFence.untilRejected();
      const interruption = await untilInterrupted(tenure, context, { rejected, released: released.signal });
      const { reason } = interruption;
      if (endsTermOnExpiry || released.signal.aborted || stopped.aborted) return reason;
      termFence.suspend();
      logger.info('the leadership was interrupted; campaigning again', { election: name, identity, reason });
      try {
        tenure = await regain(tenure, interruption, context, AbortSignal.any([stopped, released.signal]));
      } catch (error) {
        return `${reason}, and ${errorMessageOf(error)}`;
      }
      termFence.resume(tenure.victory.fence);
      logger.info('nobody led in between; the term continues', { election: name, identity });
    }
  };
  const lost = keep().finally(() => termFence.end());

  const { victory, acquisition } = first;
  return {
    fence: termFence.fence,
    // If the previous holder of the Lease object did not use fencing, it may still have written after this candidate
    // won the election. So the revision at which the Lease object was acquired is used instead of the revision at which
    // the election was won.
    electedRevision: acquisition.followsUnfenced
      ? parseResourceVersion(acquisition.lease.metadata.resourceVersion)
      : victory.electedRevision,
    get isInterrupted() {
      return termFence.fence.current() === undefined;
    },
    lost,
    async release() {
      released.abort();
      await lost;
      // The election key is attached to the lease, so revoking the lease gives up the leadership.
      await tenure.victory.session.close();
    },
  };
}

/**
 * Renews the Lease object until the leadership is released or in doubt (for example, the lease expired or a write was
 * fenced), and returns the reason.
 */
async function untilInterrupted(
  { victory: { session, fence } }: Tenure,
  context: LeadershipContext,
  { rejected, released }: { readonly rejected: Promise<void>; readonly released: AbortSignal },
): Promise<Interruption> {
  const { candidate, client } = context;
  const over = new AbortController();
  const signal = AbortSignal.any([released, over.signal]);
  const held = candidate.lock.hold(client.withFence(fence), candidate.lockRenewal(), signal);
  const interruptions: Promise<Interruption>[] = [
    abortReason(session.signal, signal).then((reason) => ({ reason })),
    rejected.then(() => ({ reason: 'a write was fenced' })),
    held.then((reason) => ({ reason, keepsKey: true })),
  ];
  if (session.requestedSeconds > context.ttlSeconds && session.requestedSeconds >= longLeaseSeconds)
    interruptions.push(untilReplicated(context, signal).then((reason) => ({ reason })));
  const interruption = await Promise.race(interruptions);
  over.abort();
  await held;
  return interruption;
}

/**
 * Wins the leadership back after an interruption, so that the same term can continue.
 * @throws Error with the reason if the term can't continue. In that case none of this leader's leases is kept alive any
 *   longer.
 */
async function regain(
  previous: Tenure,
  { keepsKey = false }: Interruption,
  context: LeadershipContext,
  stopped: AbortSignal,
): Promise<Tenure> {
  const { candidate, clock } = context;
  const giveUp = new AbortController();
  const signal = AbortSignal.any([stopped, giveUp.signal]);
  // A leader that still has its key loses it by giving up, so it allows as much time as for a renewal of the Lease object.
  const isPatient = keepsKey && candidate.onlyWrites;
  const limitMs = isPatient ? candidate.lockRenewal().deadlineMs : previous.victory.session.requestedSeconds * 1000;
  const deadline = clock.after(limitMs, () =>
    giveUp.abort(new Error('the election was not won again within one lease duration')),
  );
  const watching = untilRivalHoldsLock(context, signal).then(
    () => giveUp.abort(new Error(rivalLed)),
    (error: unknown) => giveUp.abort(error),
  );
  let { victory } = previous;
  const lockAgain = async (): Promise<Tenure> => {
    const acquisition = await candidate.acquireLock(victory, signal);
    if (acquisition && keptItsHolder(previous.acquisition.lease, acquisition)) return { victory, acquisition };
    throw new Error(rivalLed);
  };
  try {
    try {
      if (keepsKey) return await lockAgain();
    } catch (error) {
      if (!isLeaderFenced(error) && !victory.session.signal.aborted) throw error;
    }
    await victory.session.close();
    victory = await candidate.campaign(signal);
    if (victory.previousCreateRevision !== previous.victory.fence.createRevision) throw new Error(rivalLed);
    return await lockAgain();
  } catch (error) {
    await victory.session.close();
    throw signal.aborted ? signal.reason : error;
  } finally {
    deadline.cancel();
    giveUp.abort();
    await watching;
  }
}

/**
 * Polls the Lease object, and resolves when this candidate is no longer its holder. The poll is needed because a
 * campaign blocks for as long as another candidate leads, and the old term's work must stop sooner than that.
 */
async function untilRivalHoldsLock(
  { candidate, identity, clock }: LeadershipContext,
  signal: AbortSignal,
): Promise<void> {
  const hasRival = async () => (await candidate.retrying(() => candidate.lock.holder(signal), signal)) !== identity;
  await poll(hasRival, { clock, signal, interval: rivalPollMs });
}

function keptItsHolder(before: Lease, { lease, followsUnfenced }: Acquisition): boolean {
  return (
    !followsUnfenced &&
    lease.metadata.uid === before.metadata.uid &&
    lease.spec?.acquireTime === before.spec?.acquireTime &&
    lease.spec?.leaseTransitions === before.spec?.leaseTransitions
  );
}

/**
 * Resolves with the abort reason when `signal` is aborted. The promise stays pending forever if `until` is aborted
 * first.
 */
function abortReason(signal: AbortSignal, until: AbortSignal): Promise<string> {
  return new Promise((resolve) => {
    const report = (): void => resolve(errorMessageOf(signal.reason));
    if (signal.aborted) report();
    else signal.addEventListener('abort', report, { once: true, signal: until });
  });
}
