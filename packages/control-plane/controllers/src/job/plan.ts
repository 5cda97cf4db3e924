/**
 * Decides which pods to create and delete for a running Job. The functions in this file are pure.
 *
 * The number of active pods is limited by `parallelism` and by the remaining `completions`. After a failure, the next
 * pod is created with a backoff of 10 s, then 20 s, 40 s, and so on up to 10 min. A success resets the backoff. With
 * `backoffLimitPerIndex`, each index has its own backoff.
 */
import { type Job, type Pod, isFinished, isTerminating } from '@flotilla/api';
import { burstMax } from '../ownership/slow-start.ts';
import { isActive } from '../pod/state.ts';
import { leastWanted } from '../ownership/ranking.ts';
import type { Count } from './count.ts';
import { endedAtMs, failuresBefore, hasFailed, completionIndexOf, isIndexed, isTracked } from './pod.ts';
import { failureVerdict } from './policies.ts';

export interface NewPod {
  readonly index: number | undefined;
  /** The number of times that the pod's completion index has failed so far. */
  readonly failures: number;
}

export interface Plan {
  readonly create: readonly NewPod[];
  readonly remove: readonly Pod[];
  /**
   * Milliseconds until the backoff ends and more pods can be created. Infinity if no timer is needed because only a
   * watch event can change the plan.
   */
  readonly waitMs: number;
}

const firstPauseMs = 10_000;
const longestPauseMs = 600_000;

export function planPods(
  job: Job,
  {
    pods,
    alive,
    count,
    nowMs,
  }: { readonly pods: readonly Pod[]; readonly alive: readonly Pod[]; readonly count: Count; readonly nowMs: number },
): Plan {
  const { spec } = job;
  const active = alive.filter(isActive);
  if (spec.suspend === true) return { create: [], remove: active, waitMs: Infinity };
  const { completions, parallelism = 1 } = spec;
  const open =
    completions === undefined ? Infinity : Math.max(0, completions - count.succeeded - count.failedIndexes.size);
  // If `completions` is not set, no new pods are started after the first success, but the active pods may finish.
  const wanted =
    completions === undefined && count.succeeded > 0
      ? Math.min(active.length, parallelism)
      : Math.min(parallelism, open);

  const surplus = new Set(isIndexed(job) ? duplicates(active, count, completions ?? 0) : []);
  const rest = active.filter((pod) => !surplus.has(pod));
  const remove = [...surplus, ...leastWanted(rest, rest.length - wanted)];
  // With `podReplacementPolicy: Failed`, a terminating pod still counts toward parallelism and holds its index until it
  // has finished.
  const occupying = spec.podReplacementPolicy === 'Failed' ? pods.filter((pod) => !isFinished(pod)) : active;
  const missing = Math.min(burstMax, wanted - occupying.length);
  if (missing <= 0 || remove.length > 0) return { create: [], remove, waitMs: Infinity };

  if (!isIndexed(job)) {
    const waitMs = pauseMs(endedOf(pods, job), job, nowMs);
    if (waitMs > 0) return { create: [], remove, waitMs };
    return {
      create: Array.from({ length: missing }, () => ({ index: undefined, failures: 0 })),
      remove,
      waitMs: Infinity,
    };
  }
  return { ...newIndexes(job, { pods, occupying, count, missing, nowMs }), remove };
}

/**
 * Returns the Job's pods that have finished or failed. Pods that were deleted as surplus are excluded, because they did
 * not fail.
 */
function endedOf(pods: readonly Pod[], job: Job): readonly Pod[] {
  return pods.filter((pod) => (isFinished(pod) || hasFailed(pod, job)) && (isTracked(pod) || !isTerminating(pod)));
}

/**
 * Returns the unneeded pods of an Indexed Job: those whose index has already succeeded, is out of range, or is also
 * used by an older pod.
 */
function duplicates(active: readonly Pod[], { succeededIndexes }: Count, completions: number): readonly Pod[] {
  const seen = new Set<number>();
  const byAge = [...active].sort((a, b) =>
    (a.metadata.creationTimestamp ?? '') < (b.metadata.creationTimestamp ?? '') ? -1 : 1,
  );
  return byAge.filter((pod) => {
    const index = completionIndexOf(pod);
    if (index === undefined || index >= completions || succeededIndexes.has(index) || seen.has(index)) return true;
    seen.add(index);
    return false;
  });
}

interface Indexing {
  readonly pods: readonly Pod[];
  readonly occupying: readonly Pod[];
  readonly count: Count;
  readonly missing: number;
  readonly nowMs: number;
}

/**
 * Plans new pods for the lowest completion indexes that are not finished and have no pod. Indexes that are in backoff
 * are skipped.
 */
function newIndexes(job: Job, { pods, occupying, count, missing, nowMs }: Indexing): Omit<Plan, 'remove'> {
  const taken = new Set([...occupying.map(completionIndexOf), ...count.succeededIndexes, ...count.failedIndexes]);
  const perIndex = job.spec.backoffLimitPerIndex !== undefined;
  const ended = groupByIndex(pods, job);
  const sharedWaitMs = perIndex ? 0 : pauseMs([...ended.values()].flat(), job, nowMs);
  if (sharedWaitMs > 0) return { create: [], waitMs: sharedWaitMs };
  const create: NewPod[] = [];
  let waitMs = Infinity;
  for (let index = 0; index < (job.spec.completions ?? 0) && create.length < missing; index++) {
    if (taken.has(index)) continue;
    const failed = ended.get(index) ?? [];
    const failures = Math.max(0, ...failed.map((pod) => failuresAfter(pod, job)));
    // Earlier pods of this completion index may have been deleted already, but their failures still increase the
    // backoff.
    const indexWaitMs = perIndex ? pauseLeftMs(failed, { failures: Math.max(failures, failed.length), nowMs }) : 0;
    if (indexWaitMs > 0) waitMs = Math.min(waitMs, indexWaitMs);
    else create.push({ index, failures });
  }
  return { create, waitMs };
}

/**
 * Returns the number of failures of the pod's completion index, including this pod's failure unless the pod failure
 * policy ignores it.
 */
function failuresAfter(pod: Pod, job: Job): number {
  return failuresBefore(pod) + (failureVerdict(job, pod).action === 'Ignore' ? 0 : 1);
}

/**
 * Returns the failed pods that must keep their tracking finalizer. With `backoffLimitPerIndex`, the failure count of an
 * index is stored only on its latest pod, so that pod must be kept until its replacement exists.
 */
export function awaitingReplacement(job: Job, pods: readonly Pod[], count: Count): ReadonlySet<Pod> {
  const kept = new Set<Pod>();
  const { backoffLimitPerIndex, completions = 0 } = job.spec;
  if (backoffLimitPerIndex === undefined) return kept;
  const tracked = pods.filter(isTracked);
  const running = tracked.filter((pod) => !isFinished(pod) && !hasFailed(pod, job));
  const taken = new Set([...running.map(completionIndexOf), ...count.succeededIndexes, ...count.failedIndexes]);
  for (const [index, failed] of groupByIndex(tracked, job)) {
    const [last] = failed.toSorted((a, b) => failuresAfter(b, job) - failuresAfter(a, job));
    if (last && index < completions && !taken.has(index)) kept.add(last);
  }
  return kept;
}

function groupByIndex(pods: readonly Pod[], job: Job): ReadonlyMap<number, readonly Pod[]> {
  const groups = new Map<number, Pod[]>();
  for (const pod of endedOf(pods, job)) {
    const index = completionIndexOf(pod);
    if (index !== undefined) groups.set(index, [...(groups.get(index) ?? []), pod]);
  }
  return groups;
}

/** Returns the remaining backoff in milliseconds, based on the pods that have failed since the last success. */
function pauseMs(ended: readonly Pod[], job: Job, nowMs: number): number {
  const successes = ended.filter(({ status }) => status?.phase === 'Succeeded').map(endedAtMs);
  const lastSuccessMs = Math.max(-Infinity, ...successes);
  const since = ended.filter((pod) => hasFailed(pod, job) && endedAtMs(pod) > lastSuccessMs);
  return pauseLeftMs(since, { failures: since.length, nowMs });
}

/**
 * Returns the remaining backoff in milliseconds. The backoff starts when the last of the failed pods finished, and
 * doubles with each failure.
 */
function pauseLeftMs(
  failed: readonly Pod[],
  { failures, nowMs }: { readonly failures: number; readonly nowMs: number },
): number {
  if (failed.length === 0) return 0;
  const pause = Math.min(longestPauseMs, firstPauseMs * 2 ** (failures - 1));
  return Math.max(0, Math.max(...failed.map(endedAtMs)) + pause - nowMs);
}
