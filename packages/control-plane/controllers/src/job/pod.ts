/** A job's pods: how they are created, and how their state is read. */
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

/** How often the pods of this index had failed when the pod was made. */
export function failuresBefore({ metadata }: Pod): number {
  return Number(metadata.annotations?.[failureCountKey] ?? 0);
}

/** Whether the pod counts as failed. A pod that is being deleted does, unless its job waits for pods to end. */
export function hasFailed(pod: Pod, { spec }: Job): boolean {
  if (pod.status?.phase === 'Failed') return true;
  return spec.podReplacementPolicy !== 'Failed' && isTerminating(pod) && pod.status?.phase !== 'Succeeded';
}

/** When its last container ended, milliseconds since the epoch. */
export function endedAtMs({ metadata, status }: Pod): number {
  const ends = (status?.containerStatuses ?? []).map(({ state }) => Date.parse(state?.terminated?.finishedAt ?? ''));
  const known = ends.filter((endMs) => !Number.isNaN(endMs));
  if (known.length > 0) return Math.max(...known);
  const ready = findCondition({ metadata, status } as Pod, 'Ready')?.lastTransitionTime;
  return Date.parse(ready ?? metadata.deletionTimestamp ?? metadata.creationTimestamp ?? '') || 0;
}

/** @param index absent for a job without indexes. */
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
