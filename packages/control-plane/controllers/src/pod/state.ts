/** Functions that controllers use to classify and order pods by their state. */
import { type Pod, deepEqual, findCondition, isFinished, isReady, isTerminating } from '@flotilla/api';

export function isActive(pod: Pod): boolean {
  return !isTerminating(pod) && !isFinished(pod);
}

/** Returns the time at which the pod became ready, in milliseconds since the epoch, or undefined if it is not ready. */
export function readySinceMs(pod: Pod): number | undefined {
  if (!isReady(pod)) return undefined;
  const since = findCondition(pod, 'Ready')?.lastTransitionTime;
  return since === undefined ? 0 : Date.parse(since);
}

/** A comparator that sorts pods from oldest to newest. Pods created in the same second are ordered by name. */
export function olderFirst({ metadata: a }: Pod, { metadata: b }: Pod): number {
  if (a.creationTimestamp === b.creationTimestamp) return a.name < b.name ? -1 : 1;
  return (a.creationTimestamp ?? '') < (b.creationTimestamp ?? '') ? -1 : 1;
}

/**
 * Returns true if an update of a pod can affect its owner's replica counts. Binding the pod to a node or assigning its
 * IP address cannot.
 */
export function countsDifferently(old: Pod, pod: Pod): boolean {
  return (
    isFinished(old) !== isFinished(pod) ||
    isTerminating(old) !== isTerminating(pod) ||
    readySinceMs(old) !== readySinceMs(pod) ||
    !deepEqual(old.metadata.labels, pod.metadata.labels) ||
    !deepEqual(old.metadata.ownerReferences, pod.metadata.ownerReferences)
  );
}

/**
 * Returns how long to delay the reconcile of an object with `podCount` pods, e.g. 500 ms for 5,000 pods. A reconcile
 * reads all of those pods, so for large counts it is cheaper to handle many changes together.
 */
export function gatheringMs(podCount: number): number {
  return podCount < 200 ? 0 : Math.min(podCount / 10, 1000);
}

/**
 * Returns the milliseconds until the pod has been ready for `minReadySeconds` and is available. Returns 0 if it is
 * already available, and undefined if it is not ready.
 */
export function availableInMs(pod: Pod, minReadySeconds: number, nowMs: number): number | undefined {
  const sinceMs = readySinceMs(pod);
  if (sinceMs === undefined) return undefined;
  return minReadySeconds === 0 ? 0 : Math.max(0, sinceMs + minReadySeconds * 1000 - nowMs);
}
