/**
 * Selects the pods whose metrics the autoscaler uses. Pods that are still starting are set aside, because their usage
 * is either very high or zero and does not reflect the load.
 */
import { type Pod, findCondition, isTerminating } from '@flotilla/api';
import type { Sample, Samples } from './metrics.ts';

/**
 * Length of a pod's startup period, in milliseconds. During this period its CPU usage is counted only while the pod is
 * ready.
 */
const startupMs = 300_000;
/**
 * Initial readiness delay, in milliseconds. An unready pod is treated as never having been ready if its Ready condition
 * last changed within this time after the pod started.
 */
const firstReadinessMs = 30_000;

export interface PodGroups {
  /** The metric value of each pod that is counted, in milli-units, by pod name. */
  readonly measured: ReadonlyMap<string, number>;
  /** The names of the pods that are pending or still starting. */
  readonly unready: readonly string[];
  /** The names of the running pods that have no metric sample. */
  readonly missing: readonly string[];
}

export interface Measurement {
  readonly samples: Samples;
  /** True if the metric is CPU usage, which is misleadingly high while a pod starts. */
  readonly isCpu: boolean;
  readonly nowMs: number;
}

export function podGroups(pods: readonly Pod[], { samples, isCpu, nowMs }: Measurement): PodGroups {
  const measured = new Map<string, number>();
  const unready: string[] = [];
  const missing: string[] = [];
  for (const pod of pods) {
    const { name } = pod.metadata;
    const phase = pod.status?.phase;
    if (isTerminating(pod) || phase === 'Failed') continue;
    const sample = samples.get(name);
    if (phase === 'Pending') unready.push(name);
    else if (!sample) missing.push(name);
    else if (isCpu && isStarting(pod, sample, nowMs)) unready.push(name);
    else measured.set(name, sample.millis);
  }
  return { measured, unready, missing };
}

function isStarting(pod: Pod, { atMs, windowMs }: Sample, nowMs: number): boolean {
  const ready = findCondition(pod, 'Ready');
  const { startTime } = pod.status ?? {};
  if (!ready || startTime === undefined) return true;
  const startMs = Date.parse(startTime);
  const changedMs = Date.parse(ready.lastTransitionTime ?? startTime);
  const isUnready = ready.status === 'False';
  if (startMs + startupMs > nowMs) return isUnready || atMs < changedMs + windowMs;
  return isUnready && startMs + firstReadinessMs > changedMs;
}
