/**
 * Counts the replicas of a workload, and decides whether its rollout is complete, like `kubectl rollout status`. The
 * dashboard uses this file too, so it imports nothing that needs Node.
 */
import { findCondition } from './conditions.ts';
import type { DaemonSet, Deployment, ReplicaSet, ReplicationController, StatefulSet } from './object.ts';

export type Replicated = Deployment | StatefulSet | DaemonSet | ReplicaSet | ReplicationController;

export type Readiness =
  | { readonly state: 'ready' }
  | { readonly state: 'waiting'; readonly why: string }
  /** The object will never be ready. */
  | { readonly state: 'failed'; readonly why: string };

/** `updated` counts the pods that were created from the latest template, and is 0 for a kind that has no rollouts. */
type ReplicaCounts = Readonly<Record<'wanted' | 'total' | 'updated' | 'ready' | 'available', number>>;

export const waiting = (why: string): Readiness => ({ state: 'waiting', why });
export const outdated = waiting('its controller has not seen the last change');

export function countReplicas(workload: Replicated): ReplicaCounts {
  if (workload.kind === 'DaemonSet') {
    const { status } = workload as DaemonSet;
    return {
      wanted: status?.desiredNumberScheduled ?? 0,
      total: status?.currentNumberScheduled ?? 0,
      updated: status?.updatedNumberScheduled ?? 0,
      ready: status?.numberReady ?? 0,
      available: status?.numberAvailable ?? 0,
    };
  }
  const { kind, spec, status } = workload as Partial<Deployment>;
  const { replicas: total = 0, updatedReplicas = 0, readyReplicas: ready = 0, availableReplicas = 0 } = status ?? {};
  return {
    wanted: spec?.replicas ?? 1,
    total,
    updated: updatedReplicas,
    ready,
    // kubectl does not wait for the `minReadySeconds` of a StatefulSet.
    available: kind === 'StatefulSet' ? ready : availableReplicas,
  };
}

export function judgeRollout(workload: Replicated): Readiness {
  const { metadata, status } = workload as Partial<Deployment>;
  if (status?.observedGeneration === undefined) return waiting('no controller has seen it yet');
  if (status.observedGeneration < (metadata?.generation ?? 0)) return outdated;
  const progress = findCondition({ status }, 'Progressing');
  if (progress?.status === 'False') return { state: 'failed', why: progress.message ?? '' };
  const { wanted, total, updated, available } = countReplicas(workload);
  if (workload.kind === 'DaemonSet') {
    const done = Math.min(available, updated);
    return done < wanted ? waiting(`it is available on ${done} of ${wanted} nodes`) : { state: 'ready' };
  }
  const isRolling = workload.kind === 'Deployment' || workload.kind === 'StatefulSet';
  if (isRolling && updated < wanted) return waiting(`${updated} of ${wanted} replicas are updated`);
  if (available < wanted) return waiting(`${available} of ${wanted} replicas are available`);
  return total > wanted ? waiting(`${total - wanted} old replicas have not ended`) : { state: 'ready' };
}
