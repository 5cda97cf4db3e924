/** Applies the defaults of a Job, and generates a selector that matches only that Job's pods. */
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

/**
 * Returns the labels that identify a Job's pods, in both the legacy form and the form with the `batch.kubernetes.io/`
 * prefix.
 */
export function labelsOfPods({ name, uid = '' }: Job['metadata']): StringMap {
  return {
    'controller-uid': uid,
    'job-name': name,
    [uidLabel]: uid,
    'batch.kubernetes.io/job-name': name,
  };
}

/**
 * Adds the generated selector and pod labels to a new Job, unless `manualSelector` is set. Labels that the template
 * already has are kept, so validation rejects labels that were copied from another Job.
 */
export function withSelector(job: Job): Job {
  const { spec, metadata } = job;
  if (spec.manualSelector === true) return job;
  const labels = { ...labelsOfPods(metadata), ...spec.template.metadata?.labels };
  const matchLabels = { [uidLabel]: metadata.uid ?? '', ...spec.selector?.matchLabels };
  const template = { ...spec.template, metadata: { ...spec.template.metadata, labels } };
  // If the Job's own labels were defaulted from the template, both refer to the same map, so the Job gets the generated
  // labels too.
  const isShared = metadata.labels !== undefined && metadata.labels === spec.template.metadata?.labels;
  return {
    ...job,
    metadata: isShared ? { ...metadata, labels } : metadata,
    spec: { ...spec, selector: { ...spec.selector, matchLabels }, template },
  };
}
