/**
 * Computes the status of a Deployment: the replica counts and the conditions Available, Progressing and ReplicaFailure.
 */
import { type Deployment, type DeploymentCondition, type DeploymentStatus, timestamp } from '@flotilla/api';
import { rollingUpdateBounds, desiredReplicas } from './bounds.ts';
import { type Condition, findDeploymentCondition, computeProgressCondition } from './progress.ts';
import { type Rollout, allReplicaSets, countAvailableReplicas, sumOverReplicaSets, wantedBy } from './replica-sets.ts';

/**
 * The condition types that the Deployment controller manages. Conditions of other types belong to other controllers and
 * are preserved.
 */
const ownTypes = new Set(['Available', 'Progressing', 'ReplicaFailure']);

export function computeDeploymentStatus(rollout: Rollout, nowMs: number): DeploymentStatus {
  const { deployment, newest } = rollout;
  const all = allReplicaSets(rollout);
  const availableReplicas = countAvailableReplicas(all);
  const counts: DeploymentStatus = {
    ...(deployment.status?.collisionCount !== undefined && { collisionCount: deployment.status.collisionCount }),
    observedGeneration: deployment.metadata.generation,
    replicas: sumOverReplicaSets(all, ({ status }) => status?.replicas ?? 0),
    updatedReplicas: newest?.status?.replicas ?? 0,
    readyReplicas: sumOverReplicaSets(all, ({ status }) => status?.readyReplicas ?? 0),
    availableReplicas,
    terminatingReplicas: sumOverReplicaSets(all, ({ status }) => status?.terminatingReplicas ?? 0),
    unavailableReplicas: Math.max(0, wantedBy(all) - availableReplicas),
  };
  const minAvailable = desiredReplicas(deployment.spec) - rollingUpdateBounds(deployment).maxUnavailable;
  const now = timestamp(nowMs);
  const progress = computeProgressCondition({ deployment, newest, status: counts, nowMs });
  const conditions = [
    settled(deployment, availability(availableReplicas >= minAvailable), { now, touched: false }),
    progress
      ? settled(deployment, progress.condition, { now, touched: progress.touched })
      : known(deployment, 'Progressing'),
    failureOf(rollout, now),
    ...(deployment.status?.conditions ?? []).filter(({ type }) => !ownTypes.has(type)),
  ];
  return { ...counts, conditions: conditions.filter((condition) => condition !== undefined) };
}

function availability(enough: boolean): Condition {
  return enough
    ? {
        type: 'Available',
        status: 'True',
        reason: 'MinimumReplicasAvailable',
        message: 'Deployment has minimum availability.',
      }
    : {
        type: 'Available',
        status: 'False',
        reason: 'MinimumReplicasUnavailable',
        message: 'Deployment does not have minimum availability.',
      };
}

function known({ status }: Deployment, type: string): DeploymentCondition | undefined {
  return findDeploymentCondition(status, type);
}

interface Timing {
  readonly now: string;
  /**
   * True to refresh `lastUpdateTime` even if the condition is unchanged. The progress deadline is measured from that
   * time.
   */
  readonly touched: boolean;
}

function settled(deployment: Deployment, condition: Condition, { now, touched }: Timing): DeploymentCondition {
  const old = known(deployment, condition.type);
  const same = old?.status === condition.status && old.reason === condition.reason && old.message === condition.message;
  if (same && !touched) return old;
  const lastTransitionTime = old?.status === condition.status ? (old.lastTransitionTime ?? now) : now;
  return { ...condition, lastUpdateTime: now, lastTransitionTime };
}

/**
 * Returns the Deployment's ReplicaFailure condition, copied from a ReplicaSet that cannot create pods, or undefined if
 * no ReplicaSet has failed.
 */
function failureOf(rollout: Rollout, now: string): DeploymentCondition | undefined {
  const ordered = rollout.newest ? [rollout.newest, ...rollout.old] : rollout.old;
  for (const { status } of ordered) {
    const failure = status?.conditions?.find(({ type }) => type === 'ReplicaFailure');
    if (!failure) continue;
    const { type, status: state, reason, message } = failure;
    return settled(rollout.deployment, { type, status: state, reason, message }, { now, touched: false });
  }
  return undefined;
}
