/** The time of each pod's next stage. The delay of a stage begins when the stage is first seen to be the next, and is drawn once. */
import type { Pod } from '@flotilla/api';
import type { Clock, Randomness } from '@flotilla/base';
import { type Stage, nextStage, stageDelayMs } from './pod-stages.ts';

export interface Timetable {
  /** Undefined for a pod that stays as it is. A stage is due when `inMs` is 0 or less. */
  nextOf(pod: Pod): { readonly stage: Stage; readonly inMs: number } | undefined;
  readonly forget: (pod: Pod) => void;
}

export function createTimetable(clock: Clock, randomness: Randomness): Timetable {
  const byUid = new Map<string | undefined, { readonly stage: Stage; readonly atMs: number }>();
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
      const atMs = known?.stage === stage ? known.atMs : nowMs + stageDelayMs(pod, stage, () => randomness.next());
      byUid.set(pod.metadata.uid, { stage, atMs });
      return { stage, inMs: atMs - nowMs };
    },
    forget,
  };
}
