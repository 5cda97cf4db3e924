/**
 * Chooses the pods whose measurements count. A starting pod uses very much or nothing, so it says little about the
 * load.
 */
import { type Pod, findCondition, isTerminating } from '@flotilla/api';
import type { Sample, Samples } from './metrics.ts';

/** After its start, a pod's processor time counts only while the pod is ready. */
const startupMs = 300_000;
/** A pod that became unready within this time after its start was never ready. */
const firstReadinessMs = 30_000;

export interface PodGroups {
  /** Name → thousandths, of the pods that count. */
  readonly measured: ReadonlyMap<string, number>;
  /** Pods that have not begun to serve. */
  readonly unready: readonly string[];
  /** Pods that run and have no sample. */
  readonly missing: readonly string[];
}

export interface Measurement {
  readonly samples: Samples;
  /** Whether processor time is measured: a start takes much of it. */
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
