/** Validates Jobs. Most of these rules also apply to the Job template of a CronJob. */
import { type FieldError, invalidField, requiredField, notSupported, tooLong } from '../../field-error.ts';
import type { Job, JobSpec, PodSpec } from '../../object.ts';
import { deepEqual } from '../../object-rules.ts';
import { validatePodTemplate } from '../../pod/validation/pod-spec.ts';
import { matchesLabels, compileLabelSelector } from '../../selector/label-selector.ts';
import { domainPrefixedPath, knownValue, nonNegative } from '../../validation/checks.ts';
import { validateLabelSelector } from '../../validation/label-selector.ts';
import { checkImmutable } from '../../validation/metadata.ts';
import { dnsLabelProblems } from '../../validation/names.ts';
import { labelsOfPods } from './job-defaults.ts';
import { validateJobPolicies } from './job-policies.ts';
import { hasJobCondition } from './job-status.ts';

const parallelismMax = 100_000;
const failedIndexesMax = 100_000;
/** The number of completions above which a Job with `backoffLimitPerIndex` has stricter limits. */
const completionsSoftMax = 100_000;
const highCompletionsMax = 10_000;
const managerMaxLength = 63;

function restartPolicyErrors({ template, podFailurePolicy }: JobSpec, path: string): readonly FieldError[] {
  const { restartPolicy = '' } = template.spec;
  const field = `${path}.template.spec.restartPolicy`;
  if (restartPolicy === '' || restartPolicy === 'Always') {
    return [requiredField(field, 'valid values: "OnFailure", "Never"')];
  }
  if (restartPolicy !== 'OnFailure' && restartPolicy !== 'Never') {
    return [notSupported(field, restartPolicy, ['OnFailure', 'Never'])];
  }
  return podFailurePolicy && restartPolicy !== 'Never'
    ? [invalidField(field, restartPolicy, 'only "Never" is supported when podFailurePolicy is specified')]
    : [];
}

function atMost(field: string, value: number | undefined, max: number, when = ''): readonly FieldError[] {
  return value !== undefined && value > max
    ? [invalidField(field, value, `must be less than or equal to ${max}${when}`)]
    : [];
}

/**
 * Validates the fields that depend on `completionMode`. An Indexed Job must set `completions`, and only an Indexed Job
 * may set `backoffLimitPerIndex` or `maxFailedIndexes`.
 */
function indexErrors(spec: JobSpec, path: string): readonly FieldError[] {
  const { completionMode, completions, parallelism, backoffLimitPerIndex: limit, maxFailedIndexes } = spec;
  const failedField = `${path}.maxFailedIndexes`;
  if (completionMode !== 'Indexed') {
    const detail = 'requires indexed completion mode';
    return [
      ...(limit === undefined ? [] : [invalidField(`${path}.backoffLimitPerIndex`, limit, detail)]),
      ...(maxFailedIndexes === undefined ? [] : [invalidField(failedField, maxFailedIndexes, detail)]),
    ];
  }
  const isLarge = (completions ?? 0) > completionsSoftMax && limit !== undefined;
  const whenLarge = ` when completions are above ${completionsSoftMax} and used with backoff limit per index`;
  return [
    ...(completions === undefined ? [requiredField(`${path}.completions`, 'when completion mode is Indexed')] : []),
    ...atMost(`${path}.parallelism`, parallelism, parallelismMax, ' when completion mode is Indexed'),
    ...(completions !== undefined && maxFailedIndexes !== undefined && maxFailedIndexes > completions
      ? [invalidField(failedField, maxFailedIndexes, 'must be less than or equal to completions')]
      : []),
    ...atMost(failedField, maxFailedIndexes, failedIndexesMax),
    ...(isLarge && maxFailedIndexes === undefined
      ? [requiredField(failedField, `must be specified when completions is above ${completionsSoftMax}`)]
      : []),
    ...(isLarge ? atMost(`${path}.parallelism`, parallelism, highCompletionsMax, whenLarge) : []),
    ...(isLarge ? atMost(failedField, maxFailedIndexes, highCompletionsMax, whenLarge) : []),
  ];
}

function managerErrors(manager: string | undefined, field: string): readonly FieldError[] {
  if (manager === undefined) return [];
  const isLong = manager.length > managerMaxLength;
  return [...domainPrefixedPath(field, manager), ...(isLong ? [tooLong(field, managerMaxLength)] : [])];
}

const counts = [
  'parallelism',
  'completions',
  'activeDeadlineSeconds',
  'backoffLimit',
  'ttlSecondsAfterFinished',
  'backoffLimitPerIndex',
  'maxFailedIndexes',
] as const;

export function validateJobSpec(spec: JobSpec, path: string): readonly FieldError[] {
  return [
    ...counts.flatMap((name) => nonNegative(`${path}.${name}`, spec[name])),
    ...(spec.maxFailedIndexes !== undefined && spec.backoffLimitPerIndex === undefined
      ? [requiredField(`${path}.backoffLimitPerIndex`, 'when maxFailedIndexes is specified')]
      : []),
    ...managerErrors(spec.managedBy, `${path}.managedBy`),
    ...knownValue(`${path}.completionMode`, spec.completionMode, ['NonIndexed', 'Indexed']),
    ...indexErrors(spec, path),
    ...validateJobPolicies(spec, path),
    ...validatePodTemplate(spec.template, `${path}.template`),
    ...restartPolicyErrors(spec, path),
  ];
}

/**
 * Checks that the generated pod labels and selector belong to this Job. A manifest that was copied from another Job
 * still has that Job's labels, and would adopt its pods.
 */
function ownLabelErrors({ metadata, spec }: Job): readonly FieldError[] {
  if (spec.manualSelector === true || !spec.selector) return [];
  const { labels = {} } = spec.template.metadata ?? {};
  const expected = labelsOfPods(metadata);
  return [
    ...Object.entries(expected).flatMap(([name, value]) => {
      const field = `spec.template.metadata.labels[${name}]`;
      if (labels[name] === value) return [];
      const detail = `must be '${value}'`;
      return labels[name] === undefined ? [requiredField(field, detail)] : [invalidField(field, labels, detail)];
    }),
    ...(matchesLabels(compileLabelSelector(spec.selector), expected)
      ? []
      : [invalidField('spec.selector', spec.selector, '`selector` not auto-generated')]),
  ];
}

export function validateJob(job: Job, old?: Job): readonly FieldError[] {
  const { spec, metadata } = job;
  const labels = spec.template.metadata?.labels;
  const { selector, completions = 0 } = spec;
  const lastPod = `${metadata.name}-${completions - 1}`;
  const isNameless = spec.completionMode === 'Indexed' && completions > 0 && dnsLabelProblems(lastPod).length > 0;
  return [
    ...(old ? [] : ownLabelErrors(job)),
    ...validateJobSpec(spec, 'spec'),
    ...(selector ? validateLabelSelector(selector, 'spec.selector') : [requiredField('spec.selector')]),
    ...(selector && matchesLabels(compileLabelSelector(selector), labels ?? {})
      ? []
      : [invalidField('spec.template.metadata.labels', labels, '`selector` does not match template `labels`')]),
    ...(isNameless
      ? [invalidField('metadata.name', metadata.name, `will not able to create pod with invalid DNS label: ${lastPod}`)]
      : []),
  ];
}

/**
 * Returns the part of a pod spec that is immutable even while the Job is suspended. That is everything except the node
 * selector, node affinity, tolerations, scheduling gates and container resources.
 */
function waitingWork({ containers, initContainers, affinity = {}, ...spec }: PodSpec): unknown {
  const { nodeSelector: _, tolerations: _tolerations, schedulingGates: _gates, ...others } = spec;
  const work = (all: PodSpec['containers'] | undefined): unknown => all?.map(({ resources: _own, ...rest }) => rest);
  const { podAffinity, podAntiAffinity } = affinity;
  return {
    ...others,
    podAffinity,
    podAntiAffinity,
    containers: work(containers),
    initContainers: work(initContainers),
  };
}

function templateErrors({ spec: { template } }: Job, old: Job): readonly FieldError[] {
  const { suspend, template: before } = old.spec;
  const hasStopped = hasJobCondition(old, 'Suspended') && !old.status?.active;
  const isWaiting = suspend === true && (!old.status?.startTime || hasStopped);
  if (!isWaiting) return checkImmutable('spec.template', template, before);
  return deepEqual(waitingWork(template.spec), waitingWork(before.spec))
    ? []
    : [invalidField('spec.template.spec', template.spec, 'field is immutable')];
}

const fixed = [
  'selector',
  'completionMode',
  'podFailurePolicy',
  'backoffLimitPerIndex',
  'managedBy',
  'successPolicy',
] as const;

/**
 * Validates a change of `spec.completions`. The field is immutable, except that an Indexed Job may change it if the new
 * value equals `parallelism`.
 */
function completionErrors({ completions, parallelism, completionMode }: JobSpec, old: JobSpec): readonly FieldError[] {
  const field = 'spec.completions';
  if (completionMode !== 'Indexed') return checkImmutable(field, completions, old.completions);
  return completions === old.completions || completions === undefined || completions === parallelism
    ? []
    : [invalidField(field, completions, 'can only be modified in tandem with spec.parallelism')];
}

export function validateJobUpdate(job: Job, old: Job): readonly FieldError[] {
  return [
    ...validateJob(job, old),
    ...completionErrors(job.spec, old.spec),
    ...templateErrors(job, old),
    ...fixed.flatMap((name) => checkImmutable(`spec.${name}`, job.spec[name], old.spec[name])),
  ];
}
