/**
 * Builds the pods of a Job, and reads their Job-related state, such as the completion index and whether they have
 * failed.
 */
import { type Container, type EnvVar, type Job, type Pod, findCondition, isTerminating } from '@flotilla/api';
import type { PodWriter } from '../ownership/pod-writer.ts';

export const trackingFinalizer = 'batch.kubernetes.io/job-tracking';
const indexKey = 'batch.kubernetes.io/job-completion-index';
const failureCountKey = 'batch.kubernetes.io/job-index-failure-count';

export function isIndexed({ spec }: Job): boolean {
  return spec.completionMode === 'Indexed';
}

export function isTracked({ metadata }: Pod): boolean {
  return metadata.finalizers?.includes(trackingFinalizer) === true;
}

export function completionIndexOf({ metadata }: Pod): number | undefined {
  const text = metadata.annotations?.[indexKey];
  return text !== undefined && /^\d+$/u.test(text) ? Number(text) : undefined;
}

/** Returns the number of times that the pod's completion index had already failed when the pod was created. */
export function failuresBefore({ metadata }: Pod): number {
  return Number(metadata.annotations?.[failureCountKey] ?? 0);
}

/**
 * Returns true if the pod counts as failed. A terminating pod that has not succeeded also counts, unless the Job has
 * `podReplacementPolicy: Failed`.
 */
export function hasFailed(pod: Pod, { spec }: Job): boolean {
  if (pod.status?.phase === 'Failed') return true;
  return spec.podReplacementPolicy !== 'Failed' && isTerminating(pod) && pod.status?.phase !== 'Succeeded';
}

/** Returns the time when the pod's last container terminated, in milliseconds since the epoch. */
export function endedAtMs({ metadata, status }: Pod): number {
  const ends = (status?.containerStatuses ?? []).map(({ state }) => Date.parse(state?.terminated?.finishedAt ?? ''));
  const known = ends.filter((endMs) => !Number.isNaN(endMs));
  if (known.length > 0) return Math.max(...known);
  const ready = findCondition({ metadata, status } as Pod, 'Ready')?.lastTransitionTime;
  return Date.parse(ready ?? metadata.deletionTimestamp ?? metadata.creationTimestamp ?? '') || 0;
}

/**
 * Builds a new pod for the Job, with the tracking finalizer.
 * @param index the completion index, or undefined if the Job is not Indexed
 */
export function jobPod(
  writer: PodWriter,
  job: Job,
  { index, failures }: { readonly index: number | undefined; readonly failures: number },
): Pod {
  const pod = writer.draw(job, job.spec.template);
  const finalizers = [...(pod.metadata.finalizers ?? []), trackingFinalizer];
  if (index === undefined) return { ...pod, metadata: { ...pod.metadata, finalizers } };
  const generateName = `${job.metadata.name.slice(0, 57 - String(index).length)}-${index}-`;
  const name = generateName + pod.metadata.name.slice(-5);
  const labels = { ...pod.metadata.labels, [indexKey]: String(index) };
  const annotations = {
    ...pod.metadata.annotations,
    [indexKey]: String(index),
    ...(job.spec.backoffLimitPerIndex !== undefined && { [failureCountKey]: String(failures) }),
  };
  const { containers, initContainers } = pod.spec;
  return {
    ...pod,
    metadata: { ...pod.metadata, name, generateName, labels, annotations, finalizers },
    spec: {
      ...pod.spec,
      hostname: `${job.metadata.name}-${index}`,
      containers: containers.map(withIndex),
      ...(initContainers && { initContainers: initContainers.map(withIndex) }),
    },
  };
}

const indexVariable: EnvVar = {
  name: 'JOB_COMPLETION_INDEX',
  valueFrom: { fieldRef: { apiVersion: 'v1', fieldPath: `metadata.labels['${indexKey}']` } },
};

function withIndex(container: Container): Container {
  const { env = [] } = container;
  if (env.some(({ name }) => name === indexVariable.name)) return container;
  return { ...container, env: [...env, indexVariable] };
}
