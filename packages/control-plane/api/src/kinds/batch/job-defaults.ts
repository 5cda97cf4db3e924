/** Defaults of a Job: the counts, and a selector for the pods of this job alone. */
import type { Job, JobSpec, StringMap } from '../../object.ts';
import { defaultPodTemplate, withDefaults } from '../../pod/pod-defaults.ts';

const int32Max = 2 ** 31 - 1;

export function defaultJobSpec(spec: JobSpec): JobSpec {
  const isOnce = spec.completions === undefined && spec.parallelism === undefined;
  const { podFailurePolicy } = spec;
  const defaults = {
    parallelism: 1,
    backoffLimit: spec.backoffLimitPerIndex === undefined ? 6 : int32Max,
    completionMode: 'NonIndexed',
    suspend: false,
    podReplacementPolicy: podFailurePolicy ? 'Failed' : 'TerminatingOrFailed',
    manualSelector: false,
  };
  const rules = podFailurePolicy?.rules.map(({ onPodConditions, ...rule }) => ({
    ...rule,
    ...(onPodConditions && {
      onPodConditions: onPodConditions.map((pattern) => ({ ...pattern, status: pattern.status || 'True' })),
    }),
  }));
  return {
    ...withDefaults({ ...defaults, ...(isOnce && { completions: 1 }) }, spec),
    template: defaultPodTemplate(spec.template),
    ...(rules && { podFailurePolicy: { ...podFailurePolicy, rules } }),
  };
}

const uidLabel = 'batch.kubernetes.io/controller-uid';

/** The labels by which a job knows its pods, in the old form and the new one. */
export function labelsOfPods({ name, uid = '' }: Job['metadata']): StringMap {
  return {
    'controller-uid': uid,
    'job-name': name,
    [uidLabel]: uid,
    'batch.kubernetes.io/job-name': name,
  };
}

/** Labels that the template has already are kept; validation refuses those of another job. */
export function withSelector(job: Job): Job {
  const { spec, metadata } = job;
  if (spec.manualSelector === true) return job;
  const labels = { ...labelsOfPods(metadata), ...spec.template.metadata?.labels };
  const matchLabels = { [uidLabel]: metadata.uid ?? '', ...spec.selector?.matchLabels };
  const template = { ...spec.template, metadata: { ...spec.template.metadata, labels } };
  // A job that took its template's labels by default shares them, and so gets the generated ones too.
  const isShared = metadata.labels !== undefined && metadata.labels === spec.template.metadata?.labels;
  return {
    ...job,
    metadata: isShared ? { ...metadata, labels } : metadata,
    spec: { ...spec, selector: { ...spec.selector, matchLabels }, template },
  };
}
