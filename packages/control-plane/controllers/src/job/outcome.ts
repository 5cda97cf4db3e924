/** Decides whether a Job has completed or failed, and why. The reasons and messages are the same as in Kubernetes. */
import { type Job, type JobCondition, type Pod, isFinished } from '@flotilla/api';
import type { Count } from './count.ts';
import { hasFailed } from './pod.ts';
import { failureVerdict, successReached } from './policies.ts';

export interface Outcome {
  readonly type: 'Complete' | 'Failed';
  readonly reason: string;
  readonly message: string;
}

/**
 * Maps each terminal Job condition to the interim condition that announces the outcome while pods are still
 * terminating.
 */
export const interimTypes = { Complete: 'SuccessCriteriaMet', Failed: 'FailureTarget' } as const;

export function findJobCondition({ status }: Job, type: string): JobCondition | undefined {
  return status?.conditions?.find((condition) => condition.type === type && condition.status === 'True');
}

export function isOver(job: Job): boolean {
  return findJobCondition(job, 'Complete') !== undefined || findJobCondition(job, 'Failed') !== undefined;
}

/** Returns the Job's outcome (Complete or Failed), or undefined if the Job has not finished yet. */
export function decideJobOutcome(job: Job, pods: readonly Pod[], count: Count, nowMs: number): Outcome | undefined {
  return decided(job) ?? failure(job, pods, count, nowMs) ?? success(job, pods, count);
}

/**
 * Returns the outcome that an interim condition in the Job's status already announces. Once announced, an outcome never
 * changes.
 */
function decided(job: Job): Outcome | undefined {
  for (const type of ['Failed', 'Complete'] as const) {
    const { reason = '', message = '' } = findJobCondition(job, interimTypes[type]) ?? {};
    if (reason !== '') return { type, reason, message };
  }
  return undefined;
}

function failure(job: Job, pods: readonly Pod[], count: Count, nowMs: number): Outcome | undefined {
  const { spec } = job;
  const failed = (reason: string, message: string): Outcome => ({ type: 'Failed', reason, message });
  for (const pod of pods.filter((one) => hasFailed(one, job))) {
    const { action, message } = failureVerdict(job, pod);
    if (action === 'FailJob') return failed('PodFailurePolicy', message);
  }
  if (count.failed > (spec.backoffLimit ?? 6) || restartsExceed(job, pods)) {
    return failed('BackoffLimitExceeded', 'Job has reached the specified backoff limit');
  }
  const deadlineMs = deadlineInMs(job, nowMs);
  if (deadlineMs !== undefined && deadlineMs <= 0) {
    return failed('DeadlineExceeded', 'Job was active longer than specified deadline');
  }
  const lost = count.failedIndexes.size;
  if (lost > (spec.maxFailedIndexes ?? Infinity)) {
    return failed('MaxFailedIndexesExceeded', 'Job has exceeded the specified maximal number of failed indexes');
  }
  if (lost > 0 && lost + count.succeededIndexes.size >= (spec.completions ?? Infinity)) {
    return failed('FailedIndexes', 'Job has failed indexes');
  }
  return undefined;
}

/**
 * Returns the milliseconds until the Job exceeds `activeDeadlineSeconds`. Returns undefined if the Job has no deadline,
 * has not started, or is suspended.
 */
export function deadlineInMs({ spec, status }: Job, nowMs: number): number | undefined {
  if (spec.activeDeadlineSeconds === undefined || status?.startTime === undefined || spec.suspend === true)
    return undefined;
  return Date.parse(status.startTime) + Number(spec.activeDeadlineSeconds) * 1000 - nowMs;
}

/** Returns true if the container restarts of a Job with `restartPolicy: OnFailure` have reached its `backoffLimit`. */
function restartsExceed({ spec }: Job, pods: readonly Pod[]): boolean {
  if (spec.template.spec.restartPolicy !== 'OnFailure') return false;
  const statuses = pods
    .filter(({ status }) => status?.phase === 'Running' || status?.phase === 'Pending')
    .flatMap(({ status }) => [...(status?.initContainerStatuses ?? []), ...(status?.containerStatuses ?? [])]);
  const restarts = statuses.reduce((sum, { restartCount }) => sum + restartCount, 0);
  const limit = spec.backoffLimit ?? 6;
  return limit === 0 ? restarts > 0 : restarts >= limit;
}

function success(job: Job, pods: readonly Pod[], { succeeded, succeededIndexes }: Count): Outcome | undefined {
  const matched = successReached(job, succeededIndexes);
  if (matched !== undefined) return { type: 'Complete', reason: 'SuccessPolicy', message: matched };
  const { completions } = job.spec;
  // A suspended Job can complete without waiting for its active pods, because they are being deleted.
  const active = job.spec.suspend !== true && pods.some((pod) => !isFinished(pod) && !hasFailed(pod, job));
  const enough = completions === undefined ? succeeded > 0 : succeeded >= completions;
  if (!enough || active) return undefined;
  return { type: 'Complete', reason: 'CompletionsReached', message: 'Reached expected number of succeeded pods' };
}
