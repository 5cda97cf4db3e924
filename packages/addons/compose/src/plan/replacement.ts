/**
 * Decides when a service's new workload objects may replace its old ones. A Deployment or DaemonSet that runs all
 * replicas does its own rolling update. If each replica (slot) has a separate workload, this module does the rolling
 * update, slot by slot. For example, with parallelism 1 and order stop-first: delete the old Job of slot 1, wait for
 * its pod to terminate, create the new Job, wait until its pod is ready, and continue with slot 2.
 */
import { type KubeObject, dockerOptionsOf } from '@flotilla/api';
import { slotLabel } from '../stack-service/names.ts';
import type { Census, Sightings } from './replicas.ts';
import { hashReplicaId, hasWorkloadPerReplica } from './retention.ts';
import type { Subject } from './subject.ts';
import { type Pace, type Workload, planUpdateBatches, buildWorkloads } from './workloads.ts';

export interface Replacement {
  /** The workloads to create or update now. */
  readonly wanted: readonly Workload[];
  /**
   * Old workloads that must not be deleted yet, because the rolling update has not finished replacing the replicas that
   * they run.
   */
  readonly kept: readonly Workload[];
}

export function slotOf({ metadata }: KubeObject): string | undefined {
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
  // Create a new workload only after all old pods have terminated. The new workload would not wait for its
  // predecessor's pods, which may still be using the volumes and ports.
  if (!hasWorkloadPerReplica(subject)) {
    return { wanted: all.filter((one) => census.leaving.length === 0 || presentOf(one)), kept: [] };
  }
  const { batch, startsFirst: mayOverlap } = planUpdateBatches(subject, pace, all.length);
  const slots = all.map((workload) => {
    const [slot, present] = [slotOf(workload), presentOf(workload)];
    const replica = census.replicas.findLast(({ pod }) => slotOf(pod) === slot);
    const conditions: readonly { readonly type: string }[] = present?.status?.conditions ?? [];
    const hasEnded = conditions.some(({ type }) => type === 'Complete');
    const hasFailed = replica?.failure !== undefined || conditions.some(({ type }) => type === 'Failed');
    const isUp = hasEnded || replica?.state === 'ready' || (hasFailed && !pace.isPaused);
    const old = workloads.filter((one) => slotOf(one) === slot && one !== present);
    // Two pods can't run the same replica at once.
    const id = hashReplicaId(subject, slot);
    const startsFirst =
      mayOverlap && !(id && old.some(({ spec }) => dockerOptionsOf(spec.template).replica?.id === id));
    return {
      workload,
      startsFirst,
      exists: present !== undefined,
      old,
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
    kept: slots.flatMap((slot) => (later.has(slot) || (slot.startsFirst && !slot.isUp) ? slot.old : [])),
  };
}
