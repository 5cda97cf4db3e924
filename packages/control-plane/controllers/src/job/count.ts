/**
 * Counts each finished pod of a Job exactly once, even if the controller crashes. Every pod has a tracking finalizer.
 * When a pod has finished, the controller adds its uid to `uncountedTerminatedPods` in the Job's status, and then
 * removes the finalizer. Once the cache shows that the finalizer is gone, the controller removes the uid and increments
 * the counter. Each step is idempotent and updates only the version that it has read. A succeeded pod of an Indexed Job
 * needs no uid, because its index is added to `completedIndexes`, where it can appear only once.
 */
import { type Job, type JobStatus, type Pod } from '@flotilla/api';
import { indexesText, parseIndexes } from './indexes.ts';
import { failuresBefore, hasFailed, completionIndexOf, isIndexed, isTracked } from './pod.ts';
import { failureVerdict } from './policies.ts';

/** Maximum number of finished pods that one write adds to the Job's status. The limit keeps the status small. */
const most = 500;

export interface Count {
  readonly status: JobStatus;
  /**
   * The finished pods that are recorded in `status`. Their finalizers may be removed once that status has been written.
   */
  readonly noted: readonly Pod[];
  /** True if no pod has the tracking finalizer any more and `uncountedTerminatedPods` is empty. */
  readonly isSettled: boolean;
  readonly succeeded: number;
  readonly failed: number;
  readonly succeededIndexes: ReadonlySet<number>;
  readonly failedIndexes: ReadonlySet<number>;
}

export function countEnds(job: Job, pods: readonly Pod[]): Count {
  const { status = {} } = job;
  const tracked = new Map(pods.filter(isTracked).map((pod) => [pod.metadata.uid ?? '', pod]));
  const { succeeded: oldSuccesses = [], failed: oldFailures = [] } = status.uncountedTerminatedPods ?? {};
  const waits = (uid: string): boolean => tracked.has(uid);
  const successes = new Set(oldSuccesses.filter(waits));
  const failures = new Set(oldFailures.filter(waits));
  const counted = {
    succeeded: (status.succeeded ?? 0) + oldSuccesses.length - successes.size,
    failed: (status.failed ?? 0) + oldFailures.length - failures.size,
  };

  const indexed = isIndexed(job);
  const succeededIndexes = parseIndexes(status.completedIndexes, job.spec.completions);
  const failedIndexes = parseIndexes(status.failedIndexes, job.spec.completions);
  // Once the Job is failing, the controller deletes its remaining pods. Those deletions must not mark more indexes as
  // failed.
  const isLost = status.conditions?.some((one) => one.type === 'FailureTarget' && one.status === 'True') === true;
  const noted: Pod[] = [];
  for (const [uid, pod] of tracked) {
    const isKnown = successes.has(uid) || failures.has(uid);
    if (isKnown) noted.push(pod);
    if (isKnown || successes.size + failures.size >= most) continue;
    if (pod.status?.phase === 'Succeeded') {
      const index = completionIndexOf(pod);
      if (!indexed) successes.add(uid);
      else if (index !== undefined && index < (job.spec.completions ?? 0)) succeededIndexes.add(index);
    } else if (hasFailed(pod, job)) {
      const { action } = failureVerdict(job, pod);
      const index = completionIndexOf(pod);
      const isLast =
        action === 'FailIndex' ||
        (action !== 'Ignore' && failuresBefore(pod) >= (job.spec.backoffLimitPerIndex ?? Infinity));
      const isNeeded = !isLost && index !== undefined && index < (job.spec.completions ?? 0);
      if (isNeeded && isLast && !succeededIndexes.has(index)) failedIndexes.add(index);
      if (action !== 'Ignore') failures.add(uid);
    } else {
      continue;
    }
    noted.push(pod);
  }
  for (const index of succeededIndexes) failedIndexes.delete(index);

  const succeeded = indexed ? succeededIndexes.size : counted.succeeded + successes.size;
  const uncounted = {
    ...(successes.size > 0 && { succeeded: [...successes] }),
    ...(failures.size > 0 && { failed: [...failures] }),
  };
  return {
    status: {
      ...status,
      succeeded: indexed ? succeededIndexes.size : counted.succeeded,
      failed: counted.failed,
      uncountedTerminatedPods: uncounted,
      ...(indexed && { completedIndexes: indexesText(succeededIndexes) }),
      ...(job.spec.backoffLimitPerIndex !== undefined && { failedIndexes: indexesText(failedIndexes) }),
    },
    noted,
    isSettled: tracked.size === 0 && successes.size + failures.size === 0,
    succeeded,
    failed: counted.failed + failures.size,
    succeededIndexes,
    failedIndexes,
  };
}
