/**
 * Implements one step of a Deployment's rolling update. A step first scales the newest ReplicaSet up as far as
 * `maxSurge` allows. If the newest ReplicaSet cannot grow, the step scales the old ReplicaSets down as far as
 * `maxUnavailable` allows. Unavailable pods are removed first, because removing them does not reduce availability.
 */
import { type ReplicaSet } from '@flotilla/api';
import { rollingUpdateBounds, desiredReplicas } from './bounds.ts';
import { newestSize } from './newest-replica-set.ts';
import { activeReplicaSets, allReplicaSets, countAvailableReplicas, wantedBy } from './replica-sets.ts';
import { type Step, resizeReplicaSet } from './sizing.ts';

/**
 * Performs one step of a rolling update.
 * @returns true if any ReplicaSet was resized
 */
export async function rollOn(step: Step): Promise<boolean> {
  return (await growNewest(step)) || (await shrinkOld(step));
}

async function growNewest(step: Step): Promise<boolean> {
  const { newest, deployment } = step.rollout;
  if (!newest) return false;
  const wanted = desiredReplicas(deployment.spec);
  const size = desiredReplicas(newest.spec) > wanted ? wanted : newestSize(step.rollout);
  return await resizeReplicaSet(step, newest, size);
}

async function shrinkOld(step: Step): Promise<boolean> {
  const { rollout } = step;
  const { deployment, newest } = rollout;
  if (!newest || wantedBy(rollout.old) === 0) return false;
  const minAvailable = desiredReplicas(deployment.spec) - rollingUpdateBounds(deployment).maxUnavailable;
  const newestUnavailable = desiredReplicas(newest.spec) - (newest.status?.availableReplicas ?? 0);
  const spare = wantedBy(allReplicaSets(rollout)) - minAvailable - newestUnavailable;
  if (spare <= 0) return false;
  const unhealthy = await shrinkEach(step, { budget: spare, by: unavailableIn });
  const free = countAvailableReplicas(allReplicaSets(rollout)) - minAvailable;
  const healthy = await shrinkEach(step, { budget: free, by: ({ spec }) => desiredReplicas(spec) });
  return unhealthy || healthy;
}

function unavailableIn({ spec, status }: ReplicaSet): number {
  return desiredReplicas(spec) - (status?.availableReplicas ?? 0);
}

interface Shrinking {
  /** The maximum number of pods to remove from all old ReplicaSets together. */
  readonly budget: number;
  /** Returns the maximum number of pods to remove from the given ReplicaSet. */
  by(replicaSet: ReplicaSet): number;
}

async function shrinkEach(step: Step, { budget, by }: Shrinking): Promise<boolean> {
  let left = budget;
  for (const replicaSet of activeReplicaSets(step.rollout.old)) {
    const count = Math.min(left, by(replicaSet));
    if (count <= 0) continue;
    left -= count;
    await resizeReplicaSet(step, replicaSet, desiredReplicas(replicaSet.spec) - count);
  }
  return left < budget;
}
