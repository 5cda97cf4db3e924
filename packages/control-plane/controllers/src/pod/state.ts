/** The state of a pod, as controllers need it. */
import { type Pod, deepEqual, findCondition, isFinished, isReady, isTerminating } from '@flotilla/api';

export function isActive(pod: Pod): boolean {
  return !isTerminating(pod) && !isFinished(pod);
}

/** The time at which the pod became ready, milliseconds since the epoch. */
export function readySinceMs(pod: Pod): number | undefined {
  if (!isReady(pod)) return undefined;
  const since = findCondition(pod, 'Ready')?.lastTransitionTime;
  return since === undefined ? 0 : Date.parse(since);
}

/** For `sort`. Names decide between pods of the same second. */
export function olderFirst({ metadata: a }: Pod, { metadata: b }: Pod): number {
  if (a.creationTimestamp === b.creationTimestamp) return a.name < b.name ? -1 : 1;
  return (a.creationTimestamp ?? '') < (b.creationTimestamp ?? '') ? -1 : 1;
}

/** Whether an update of a pod can change how its owner counts it. A binding or a new address cannot. */
export function countsDifferently(old: Pod, pod: Pod): boolean {
  return (
    isFinished(old) !== isFinished(pod) ||
    isTerminating(old) !== isTerminating(pod) ||
    readySinceMs(old) !== readySinceMs(pod) ||
    !deepEqual(old.metadata.labels, pod.metadata.labels) ||
    !deepEqual(old.metadata.ownerReferences, pod.metadata.ownerReferences)
  );
}

/** A reconcile reads all pods of an owner, so the changes among thousands are gathered first: 500 ms for 5,000 pods. */
export function gatheringMs(podCount: number): number {
  return podCount < 200 ? 0 : Math.min(podCount / 10, 1000);
}

/** Milliseconds until the pod counts as available: 0 when it does, undefined while it is not ready. */
export function availableInMs(pod: Pod, minReadySeconds: number, nowMs: number): number | undefined {
  const sinceMs = readySinceMs(pod);
  if (sinceMs === undefined) return undefined;
  return minReadySeconds === 0 ? 0 : Math.max(0, sinceMs + minReadySeconds * 1000 - nowMs);
}
