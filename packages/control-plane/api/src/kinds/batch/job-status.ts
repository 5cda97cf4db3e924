/**
 * Validates updates of a Job's status. A Job finishes only once, as either Complete or Failed, and its times, counts
 * and indexes must be consistent with that.
 */
import {
  type FieldError,
  duplicateField,
  invalidField,
  requiredField,
  invalidWithoutValue,
} from '../../field-error.ts';
import type { Job } from '../../object.ts';
import { checkEach, nonNegative } from '../../validation/checks.ts';
import { firstCommonIndex, indexCount } from './job-indexes.ts';

type JobCondition = 'Complete' | 'Failed' | 'FailureTarget' | 'SuccessCriteriaMet' | 'Suspended';

export function hasJobCondition({ status }: Job, type: JobCondition): boolean {
  return status?.conditions?.some((condition) => condition.type === type && condition.status === 'True') === true;
}

function isFinished(job: Job): boolean {
  return hasJobCondition(job, 'Complete') || hasJobCondition(job, 'Failed');
}

const conditions = 'status.conditions';

/**
 * Pairs of Job conditions that must not both be true, each with its error message. `needed`, below, lists the
 * conditions that require another condition.
 */
const excluded: readonly (readonly [JobCondition, JobCondition, string])[] = [
  ['Complete', 'Failed', 'cannot set Complete=True and Failed=true conditions'],
  ['Complete', 'FailureTarget', 'cannot set Complete=True and FailureTarget=true conditions'],
  ['SuccessCriteriaMet', 'Failed', 'cannot set SuccessCriteriaMet=True and Failed=true conditions'],
  ['SuccessCriteriaMet', 'FailureTarget', 'cannot set SuccessCriteriaMet=True and FailureTarget=true conditions'],
];
const needed: readonly (readonly [JobCondition, JobCondition])[] = [
  ['Failed', 'FailureTarget'],
  ['Complete', 'SuccessCriteriaMet'],
];
const final = ['Failed', 'Complete', 'FailureTarget', 'SuccessCriteriaMet'] as const;

/**
 * Validates a Job's conditions. Each rule is checked only if one of its conditions changes, so that a status that an
 * older controller wrote can still be updated.
 */
function conditionErrors(job: Job, old: Job): readonly FieldError[] {
  const changes = (...types: readonly JobCondition[]): boolean =>
    types.some((type) => hasJobCondition(job, type) !== hasJobCondition(old, type));
  return [
    ...excluded.flatMap(([one, other, detail]) =>
      changes(one, other) && hasJobCondition(job, one) && hasJobCondition(job, other)
        ? [invalidWithoutValue(conditions, detail)]
        : [],
    ),
    ...needed.flatMap(([type, before]) =>
      changes(type) && hasJobCondition(job, type) && !hasJobCondition(job, before)
        ? [invalidWithoutValue(conditions, `cannot set ${type}=True condition without the ${before}=true condition`)]
        : [],
    ),
    ...final.flatMap((type) =>
      hasJobCondition(old, type) && !hasJobCondition(job, type)
        ? [
            invalidWithoutValue(
              conditions,
              `cannot disable the ${type === 'SuccessCriteriaMet' ? '' : 'terminal '}${type}=True condition`,
            ),
          ]
        : [],
    ),
  ];
}

function timeErrors(job: Job, old: Job): readonly FieldError[] {
  const { startTime, completionTime } = job.status ?? {};
  const isComplete = hasJobCondition(job, 'Complete');
  const ended = 'status.completionTime';
  const isEarly = startTime !== undefined && completionTime !== undefined && completionTime < startTime;
  return [
    ...(completionTime !== undefined && !isComplete
      ? [invalidField(ended, completionTime, 'cannot set completionTime when there is no Complete=True condition')]
      : []),
    ...(completionTime === undefined && isComplete
      ? [requiredField(ended, 'completionTime is required for Complete jobs')]
      : []),
    ...(isEarly ? [invalidField(ended, completionTime, 'must be equal to or after `startTime`')] : []),
    ...(old.status?.completionTime !== undefined &&
    completionTime !== undefined &&
    completionTime !== old.status.completionTime
      ? [invalidField(ended, completionTime, 'field is immutable')]
      : []),
    ...(startTime === undefined && isFinished(job) && !(job.spec.suspend === true && job.spec.completions === 0)
      ? [requiredField('status.startTime', 'startTime is required for finished job')]
      : []),
  ];
}

function countErrors(job: Job, old: Job): readonly FieldError[] {
  const { active = 0, ready, terminating = 0, succeeded = 0, failed = 0 } = job.status ?? {};
  const { succeeded: hadSucceeded = 0, failed: hadFailed = 0 } = old.status ?? {};
  const { completionMode, completions, parallelism } = job.spec;
  const mayShrink = completionMode === 'Indexed' && completions === parallelism;
  return [
    ...(['active', 'succeeded', 'failed', 'ready', 'terminating'] as const).flatMap((name) =>
      nonNegative(`status.${name}`, job.status?.[name]),
    ),
    ...(active > 0 && isFinished(job)
      ? [invalidField('status.active', active, 'active>0 is invalid for finished job')]
      : []),
    ...(terminating > 0 && isFinished(job)
      ? [invalidField('status.terminating', terminating, 'terminating>0 is invalid for finished job')]
      : []),
    ...(ready !== undefined && ready > active
      ? [invalidField('status.ready', ready, 'cannot set more ready pods than active')]
      : []),
    ...(failed < hadFailed ? [invalidField('status.failed', failed, 'cannot decrease the failed counter')] : []),
    ...(succeeded < hadSucceeded && !mayShrink
      ? [invalidField('status.succeeded', succeeded, 'cannot decrease the succeeded counter')]
      : []),
  ];
}

/** Checks that `status.startTime` does not change once it is set, unless the Job is suspended or is being resumed. */
function startErrors(job: Job, old: Job): readonly FieldError[] {
  const [now, before] = [job.status?.startTime, old.status?.startTime];
  const isResumed =
    hasJobCondition(old, 'Suspended') &&
    job.status?.conditions?.some(({ type, status }) => type === 'Suspended' && status === 'False') === true;
  if (before === undefined || now === before || job.spec.suspend === true || isResumed) return [];
  return [invalidField('status.startTime', now, 'field is immutable for unsuspended job once set')];
}

function uncountedErrors(job: Job): readonly FieldError[] {
  const path = 'status.uncountedTerminatedPods';
  const uncounted = job.status?.uncountedTerminatedPods;
  const seen = new Set<string>();
  const errors = (['succeeded', 'failed'] as const).flatMap((list) =>
    checkEach(uncounted?.[list], `${path}.${list}`, (uid, at) => {
      const isKnown = seen.has(uid);
      seen.add(uid);
      if (uid === '') return [invalidField(at, uid, 'must not be empty')];
      return isKnown ? [duplicateField(at, uid)] : [];
    }),
  );
  return seen.size > 0 && isFinished(job)
    ? [...errors, invalidField(path, uncounted, 'must be empty for finished job')]
    : errors;
}

function indexListErrors(name: string, text: string, completions: number | undefined): readonly FieldError[] {
  const count = completions === undefined ? 0 : indexCount(text, completions);
  return typeof count === 'string' ? [invalidField(`status.${name}`, text, `error parsing ${name}: ${count}`)] : [];
}

function completedErrors({ spec }: Job, text: string): readonly FieldError[] {
  const detail = 'cannot set non-empty completedIndexes when non-indexed completion mode';
  return [
    ...indexListErrors('completedIndexes', text, spec.completions),
    ...(text === '' || spec.completionMode === 'Indexed'
      ? []
      : [invalidField('status.completedIndexes', text, detail)]),
  ];
}

function failedErrors({ spec }: Job, text: string): readonly FieldError[] {
  if (spec.backoffLimitPerIndex !== undefined) return indexListErrors('failedIndexes', text, spec.completions);
  return [
    invalidField('status.failedIndexes', text, 'cannot set non-null failedIndexes when backoffLimitPerIndex is null'),
  ];
}

/**
 * Validates `completedIndexes` and `failedIndexes`. A list is checked only if it changes, because after `completions`
 * was reduced, the old list may contain indexes that are now out of range.
 */
function indexErrors(job: Job, old: Job): readonly FieldError[] {
  const { completedIndexes: completed = '', failedIndexes: failed } = job.status ?? {};
  const isCompletedNew = completed !== (old.status?.completedIndexes ?? '');
  const isFailedNew = failed !== undefined && failed !== old.status?.failedIndexes;
  const common =
    isCompletedNew || isFailedNew ? firstCommonIndex([completed, failed ?? ''], job.spec.completions ?? 0) : undefined;
  return [
    ...(isCompletedNew ? completedErrors(job, completed) : []),
    ...(isFailedNew ? failedErrors(job, failed) : []),
    ...(common === undefined
      ? []
      : [
          invalidField(
            'status.failedIndexes',
            failed,
            `failedIndexes and completedIndexes overlap at index: ${common}`,
          ),
        ]),
  ];
}

export function validateJobStatus(job: Job, old: Job): readonly FieldError[] {
  return [
    ...countErrors(job, old),
    ...conditionErrors(job, old),
    ...timeErrors(job, old),
    ...startErrors(job, old),
    ...uncountedErrors(job),
    ...indexErrors(job, old),
  ];
}
