/**
 * Tracks when each simulated pod reaches its next lifecycle stage. The delay is chosen once, and starts when that stage
 * is first seen to be the pod's next one.
 */
import type { Pod } from '@flotilla/api';
import type { Clock, Randomness } from '@flotilla/base';
import { type Stage, nextStage, stageDelayMs } from './pod-stages.ts';

export interface Timetable {
  /**
   * Returns the pod's next stage and the milliseconds until it is due; 0 or less means that it is due now. Returns
   * undefined if the pod's status will not change.
   */
  nextOf(pod: Pod): { readonly stage: Stage; readonly inMs: number } | undefined;
  readonly forget: (pod: Pod) => void;
}

export function createTimetable(clock: Clock, randomness: Randomness): Timetable {
  const byUid = new Map<string | undefined, { readonly timed: Stage; readonly atMs: number }>();
  const forget = ({ metadata }: Pod): void => void byUid.delete(metadata.uid);
  return {
    nextOf(pod) {
      const stage = nextStage(pod);
      if (!stage) {
        forget(pod);
        return undefined;
      }
      const nowMs = clock.monotonicMs();
      const known = byUid.get(pod.metadata.uid);
      // A deleted pod with finalizers fails before it is removed, and the delete delay passes once, before both.
      const timed = pod.metadata.deletionGracePeriodSeconds ? 'delete' : stage;
      const atMs = known?.timed === timed ? known.atMs : nowMs + stageDelayMs(pod, timed, () => randomness.next());
      byUid.set(pod.metadata.uid, { timed, atMs });
      return { stage, inMs: atMs - nowMs };
    },
    forget,
  };
}
