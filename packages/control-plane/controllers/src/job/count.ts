/**
 * Counts each finished pod of a job exactly once, even if a controller dies. Each pod has a finalizer. When the pod has
 * ended, its uid is written to `uncountedTerminatedPods` in the job's status. Then the finalizer is removed. When the
 * cache shows that, the uid is replaced by a higher count. Each step updates only the version that it has read, and can
 * be repeated. A success of an indexed job needs no uid: its index is written to `completedIndexes`, where it counts
 * once.
 */
import { type Job, type JobStatus, type Pod } from '@flotilla/api';
import { indexesText, parseIndexes } from './indexes.ts';
import { failuresBefore, hasFailed, completionIndexOf, isIndexed, isTracked } from './pod.ts';
import { failureVerdict } from './policies.ts';

/** The most finished pods that one write adds to the status, which has to stay small. */
const most = 500;

export interface Count {
  readonly status: JobStatus;
  /** The finished pods that the status counts: their finalizers may be removed once the status is written. */
  readonly noted: readonly Pod[];
  /** Whether all finished pods are counted, and the status has no uid left. */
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
  // The pods that a failed job deletes fail no index.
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
