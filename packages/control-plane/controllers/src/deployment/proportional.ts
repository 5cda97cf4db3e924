/**
 * Implements proportional scaling for a Deployment that is resized during a rollout or while paused. Each ReplicaSet
 * gets a share of the change in proportion to its size, so the ratio of old to new pods stays the same.
 */
import type { ReplicaSet } from '@flotilla/api';
import { desiredReplicasAnnotation, maxReplicasAnnotation, numberIn, compareRevisions } from './annotations.ts';
import { rollingUpdateBounds, desiredReplicas } from './bounds.ts';
import { type Rollout, activeReplicaSets, allReplicaSets, olderFirst, wantedBy } from './replica-sets.ts';
import { type Step, resizeReplicaSet } from './sizing.ts';

/** Returns true if the Deployment's `spec.replicas` has changed since its ReplicaSets were last scaled. */
export function isResized(rollout: Rollout): boolean {
  const { spec } = rollout.deployment;
  const wanted = desiredReplicas(spec);
  const active = activeReplicaSets(allReplicaSets(rollout));
  // The Recreate strategy does not scale proportionally. With several active ReplicaSets, its next rollout step sets
  // their sizes instead.
  if (spec.strategy.type === 'Recreate' && active.length > 1) return false;
  return active.some((replicaSet) => {
    const desired = numberIn(replicaSet, desiredReplicasAnnotation);
    return desired !== undefined && desired !== wanted;
  });
}

export async function resizeAll(step: Step): Promise<void> {
  const { rollout } = step;
  const { deployment, newest } = rollout;
  const wanted = desiredReplicas(deployment.spec);
  const active = activeReplicaSets(allReplicaSets(rollout));
  if (active.length <= 1) {
    const only = active[0] ?? newest ?? latestOf(rollout.old);
    if (only) await resizeReplicaSet(step, only, wanted);
  } else if (newest && isSaturated(newest, wanted)) {
    for (const replicaSet of activeReplicaSets(rollout.old)) await resizeReplicaSet(step, replicaSet, 0);
  } else if (deployment.spec.strategy.type !== 'Recreate') {
    for (const [replicaSet, size] of proportionalSizes(rollout)) await resizeReplicaSet(step, replicaSet, size);
  }
}

function latestOf(replicaSets: readonly ReplicaSet[]): ReplicaSet | undefined {
  return [...replicaSets].sort((a, b) => compareRevisions(b, a))[0];
}

/**
 * Returns true if the newest ReplicaSet has all desired replicas available, so that only old pods remain to be removed.
 */
function isSaturated(newest: ReplicaSet, wanted: number): boolean {
  const desired = numberIn(newest, desiredReplicasAnnotation);
  return desiredReplicas(newest.spec) === wanted && desired === wanted && newest.status?.availableReplicas === wanted;
}

/**
 * Returns the new size of each active ReplicaSet under proportional scaling. The rounding remainder goes to the largest
 * ReplicaSet.
 */
export function proportionalSizes(rollout: Rollout): ReadonlyMap<ReplicaSet, number> {
  const { deployment } = rollout;
  const wanted = desiredReplicas(deployment.spec);
  const maxReplicas = wanted > 0 ? wanted + rollingUpdateBounds(deployment).maxSurge : 0;
  const active = activeReplicaSets(allReplicaSets(rollout));
  const change = maxReplicas - wantedBy(active);
  const bySize = [...active].sort(
    (a, b) => desiredReplicas(b.spec) - desiredReplicas(a.spec) || tieBreak(change, a, b),
  );

  const sizes = new Map<ReplicaSet, number>();
  let left = change;
  for (const replicaSet of bySize) {
    const size = desiredReplicas(replicaSet.spec);
    const before = numberIn(replicaSet, maxReplicasAnnotation) ?? deployment.status?.replicas ?? 0;
    const share = wanted === 0 ? -size : shareOf(size, before === 0 ? 1 : maxReplicas / before);
    const taken = change > 0 ? Math.min(share, left) : Math.max(share, left);
    const part = change === 0 ? 0 : taken;
    sizes.set(replicaSet, size + part);
    left -= part;
  }
  const [largest] = bySize;
  if (largest && left !== 0) sizes.set(largest, Math.max(0, (sizes.get(largest) ?? 0) + left));
  return sizes;
}

function shareOf(size: number, factor: number): number {
  return Math.round(size * factor) - size;
}

/** Orders ReplicaSets of equal size: the newer one comes first when scaling up, and the older one when scaling down. */
function tieBreak(change: number, a: ReplicaSet, b: ReplicaSet): number {
  return change > 0 ? olderFirst(b, a) : olderFirst(a, b);
}
