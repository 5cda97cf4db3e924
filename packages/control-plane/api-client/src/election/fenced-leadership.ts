/**
 * Keeps a fenced leadership, also across an expired lease: the leader holds back its writes, campaigns again at once, and goes on
 * with a new fence if nobody led in between. Two facts together prove that:
 *
 * - The server names the previous winner in its answer to a campaign, and honours only the fence of the last winner. If the previous
 *   winner is this leader's old key, no other fence was ever valid in between.
 * - The Lease object has kept its holder. So no candidate without a fence, such as Kubernetes' own, has led either.
 *
 * The term ends as soon as a rival is seen, and at the latest one lease duration after the interruption.
 */
import type { Lease } from '@flotilla/api';
import { errorMessageOf, sleep } from '@flotilla/base';
import { parseResourceVersion } from '../client/keys.ts';
import { longLeaseSeconds } from '../renewal/backup-renewal.ts';
import { isLeaderFenced } from '../transport/errors.ts';
import type { FencedCandidate, Victory } from './candidate.ts';
import { type ElectionOptions, type Leadership, untilReplicated } from './election.ts';
import type { Acquisition } from './lease-object.ts';
import { createTermFence } from './term-fence.ts';

/** The part of a term during which one fence is valid and the Lease object is renewed. */
interface Tenure {
  readonly victory: Victory;
  readonly acquisition: Acquisition;
}

interface LeadershipContext extends ElectionOptions {
  readonly candidate: FencedCandidate;
  /** Aborted when the elector stops. The leadership is then kept until it is released, but not won again. */
  readonly stopped: AbortSignal;
}

interface Interruption {
  readonly reason: string;
  /** True if only the Lease object has lapsed. The leader then keeps its key, and so its place ahead of the standbys. */
  readonly keepsKey?: boolean;
}

/** How often a leader that campaigns again looks for a rival in the Lease object. */
const rivalPollMs = 500;
const rivalLed = 'another candidate has led';

export function keepLeadership(first: Tenure, context: LeadershipContext): Leadership {
  const { name, identity, endsTermOnExpiry = false, stopped, clock, logger } = context;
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
    // An unfenced leader may have written after this election was won.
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

/** Renews the Lease object until something puts the leadership in doubt, or until it is released. */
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

/** @throws Error that says why the term can't continue. No lease of this leader is then kept alive. */
async function regain(
  previous: Tenure,
  { keepsKey = false }: Interruption,
  context: LeadershipContext,
  stopped: AbortSignal,
): Promise<Tenure> {
  const { candidate, clock } = context;
  const giveUp = new AbortController();
  const signal = AbortSignal.any([stopped, giveUp.signal]);
  const deadline = clock.after(previous.victory.session.requestedSeconds * 1000, () =>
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

/** A campaign does not return while a rival leads, and the term's work should not go on for that long. */
async function untilRivalHoldsLock(
  { candidate, identity, clock }: LeadershipContext,
  signal: AbortSignal,
): Promise<void> {
  while ((await candidate.retrying(() => candidate.lock.holder(signal), signal)) === identity) {
    await sleep(clock, rivalPollMs, signal);
    signal.throwIfAborted();
  }
}

function keptItsHolder(before: Lease, { lease, followsUnfenced }: Acquisition): boolean {
  return (
    !followsUnfenced &&
    lease.metadata.uid === before.metadata.uid &&
    lease.spec?.acquireTime === before.spec?.acquireTime &&
    lease.spec?.leaseTransitions === before.spec?.leaseTransitions
  );
}

/** Resolves with the reason once `signal` is aborted. It stays pending if `until` is aborted first. */
function abortReason(signal: AbortSignal, until: AbortSignal): Promise<string> {
  return new Promise((resolve) => {
    const report = (): void => resolve(errorMessageOf(signal.reason));
    if (signal.aborted) report();
    else signal.addEventListener('abort', report, { once: true, signal: until });
  });
}
