/**
 * Refuses clients' writes of keys while a member is offered more than it can commit. A longer queue would not raise its
 * rate, but delay every call until it times out. Other calls are not refused here, so that leases keep working and an
 * operator can still act.
 *
 * Not every client retries, so a burst is queued. Only a wait that no burst explains begins the refusals, which then
 * keep the queue short for as long as the overload lasts.
 */
import { type Clock, markHandled } from '@flotilla/base';
import { toRpcError } from '@flotilla/mvcc';
import type { Proposals } from '../driver/proposals.ts';

/** Fewer pending proposals are never too many. They keep the member busy while it refuses others. */
const minPending = 1000;
const maxWaitMs = { burst: 1500, overload: 400 };
/** An overload has ended after this many milliseconds without a refusal. */
const calmMs = 1500;

/** Returns a rejected promise if a write must be refused. */
export type LoadShedder = () => Promise<never> | undefined;

/** @param backlogMs returns for how long the member has not caught up with reading its clients' requests */
export function createLoadShedder(
  proposals: Pick<Proposals, 'pendingCount' | 'oldestMs'>,
  clock: Clock,
  backlogMs: () => number,
): LoadShedder {
  // All refused writes share one rejection, because creating an error costs as much as the write.
  const refusal = Promise.reject(toRpcError('busy'));
  markHandled(refusal);
  let refusedMs = -Infinity;
  return () => {
    if (proposals.pendingCount < minPending) return undefined;
    const nowMs = clock.monotonicMs();
    const waitMs = Math.max(nowMs - (proposals.oldestMs ?? nowMs), backlogMs());
    if (waitMs <= (nowMs - refusedMs < calmMs ? maxWaitMs.overload : maxWaitMs.burst)) return undefined;
    refusedMs = nowMs;
    return refusal;
  };
}
