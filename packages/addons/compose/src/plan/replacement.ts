/**
 * Decides when a workload may replace another. A Deployment or DaemonSet rolls its own pods. Workloads of a single replica are rolled
 * here, slot by slot. With parallelism 1 and stop-first: delete the old Job of slot 1, wait for its pod to end, create the new one, wait until it is
 * ready, and go on with slot 2.
 */
import type { KubeObject } from '@flotilla/api';
import { slotLabel } from '../stack-service/names.ts';
import type { Census, Sightings } from './replicas.ts';
import type { Subject } from './subject.ts';
import { type Pace, type Workload, planUpdateBatches, hasWorkloadPerReplica, buildWorkloads } from './workloads.ts';

export interface Replacement {
  /** To be created or updated now. */
  readonly wanted: readonly Workload[];
  /** Old ones whose turn has not come. */
  readonly kept: readonly Workload[];
}

function slotOf({ metadata }: KubeObject): string | undefined {
  return metadata.labels?.[slotLabel];
}

export function planReplacement(
  subject: Subject,
  { census, pace }: { readonly census: Census; readonly pace: Pace },
  { workloads, nowMs }: Sightings,
): Replacement {
  const all = buildWorkloads(subject, pace);
  const byName = new Map(workloads.map((one) => [`${one.kind} ${one.metadata.name}`, one]));
  const presentOf = ({ kind, metadata }: Workload) => byName.get(`${kind} ${metadata.name}`);
  // A new workload knows nothing of the pods of its predecessor, which may still use the volumes and ports.
  if (!hasWorkloadPerReplica(subject)) {
    return { wanted: all.filter((one) => census.leaving.length === 0 || presentOf(one)), kept: [] };
  }
  const { batch, startsFirst } = planUpdateBatches(subject, pace, all.length);
  const slots = all.map((workload) => {
    const [slot, present] = [slotOf(workload), presentOf(workload)];
    const replica = census.replicas.findLast(({ pod }) => slotOf(pod) === slot);
    const conditions: readonly { readonly type: string }[] = present?.status?.conditions ?? [];
    const hasEnded = conditions.some(({ type }) => type === 'Complete');
    const hasFailed = replica?.failure !== undefined || conditions.some(({ type }) => type === 'Failed');
    const isUp = hasEnded || replica?.state === 'ready' || (hasFailed && !pace.isPaused);
    return {
      workload,
      exists: present !== undefined,
      old: workloads.filter((one) => slotOf(one) === slot && one !== present),
      isUp,
      isDone: isUp && (replica?.atMs ?? 0) + (pace.policy.delaySeconds ?? 0) * 1000 <= nowMs,
      isBlocked: census.leaving.some((pod) => slotOf(pod) === undefined || (slotOf(pod) === slot && !startsFirst)),
    };
  });
  const waiting = slots.filter(({ exists, old }) => !exists && old.length > 0);
  const inFlight = slots.length - waiting.length - slots.filter(({ isDone }) => isDone).length;
  const later = new Set(waiting.slice(pace.isPaused ? 0 : Math.max(0, batch - inFlight)));
  return {
    wanted: slots.filter((slot) => slot.exists || !(later.has(slot) || slot.isBlocked)).map(({ workload }) => workload),
    kept: slots.flatMap((slot) => (later.has(slot) || (startsFirst && !slot.isUp) ? slot.old : [])),
  };
}
