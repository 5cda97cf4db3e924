/**
 * Computes a Deployment's Progressing condition, which reports whether the rollout is progressing, complete, paused or
 * past its deadline.
 */
import type { Deployment, DeploymentCondition, DeploymentStatus, ReplicaSet } from '@flotilla/api';
import { desiredReplicas } from './bounds.ts';

export type Condition = Pick<DeploymentCondition, 'type' | 'status' | 'reason' | 'message'>;

/** The value of `progressDeadlineSeconds` (the largest int32) that means "no deadline". */
const noDeadline = 2_147_483_647;

export const available = 'NewReplicaSetAvailable';
const deadlineExceeded = 'ProgressDeadlineExceeded';

export function findDeploymentCondition(
  status: DeploymentStatus | undefined,
  type: string,
): DeploymentCondition | undefined {
  return status?.conditions?.find((condition) => condition.type === type);
}

export function isComplete({ spec, metadata }: Deployment, status: DeploymentStatus): boolean {
  const wanted = desiredReplicas(spec);
  const { updatedReplicas = 0, replicas = 0, availableReplicas = 0, observedGeneration = 0 } = status;
  const allThere = updatedReplicas === wanted && replicas === wanted && availableReplicas === wanted;
  return allThere && observedGeneration >= (metadata.generation ?? 0);
}

function hasMoved(before: DeploymentStatus, now: DeploymentStatus): boolean {
  const grew = (field: 'updatedReplicas' | 'readyReplicas' | 'availableReplicas'): boolean =>
    (now[field] ?? 0) > (before[field] ?? 0);
  const oldPods = ({ replicas = 0, updatedReplicas = 0 }: DeploymentStatus): number => replicas - updatedReplicas;
  return (
    grew('updatedReplicas') || grew('readyReplicas') || grew('availableReplicas') || oldPods(now) < oldPods(before)
  );
}

/**
 * Returns the milliseconds until a Deployment's progress deadline passes, or undefined if no deadline currently
 * applies.
 */
export function deadlineInMs({ spec, status }: Deployment, nowMs: number): number | undefined {
  const { progressDeadlineSeconds: seconds } = spec;
  const progressing = findDeploymentCondition(status, 'Progressing');
  if (seconds === undefined || seconds === noDeadline || spec.paused === true) return undefined;
  if (!progressing?.lastUpdateTime || progressing.reason === available) return undefined;
  if (progressing.reason === deadlineExceeded) return undefined;
  return Date.parse(progressing.lastUpdateTime) + seconds * 1000 - nowMs;
}

export interface Observation {
  readonly deployment: Deployment;
  readonly newest: ReplicaSet | undefined;
  readonly status: DeploymentStatus;
  readonly nowMs: number;
}

/**
 * Returns the new Progressing condition, or undefined if the existing condition should stay. If `touched` is true, the
 * condition's `lastUpdateTime` is refreshed even when nothing else in it changes.
 */
export function computeProgressCondition(
  observation: Observation,
): { readonly condition: Condition; readonly touched: boolean } | undefined {
  const { deployment, newest, status, nowMs } = observation;
  const { spec } = deployment;
  const known = findDeploymentCondition(deployment.status, 'Progressing');
  const subject = newest ? `ReplicaSet "${newest.metadata.name}"` : `Deployment "${deployment.metadata.name}"`;
  const progressing = (state: 'True' | 'False' | 'Unknown', reason: string, message: string): Condition => ({
    type: 'Progressing',
    status: state,
    reason,
    message,
  });

  if (spec.paused === true) {
    if (known?.reason === 'DeploymentPaused' || known?.reason === deadlineExceeded) return undefined;
    return { condition: progressing('Unknown', 'DeploymentPaused', 'Deployment is paused'), touched: false };
  }
  if (known?.reason === 'DeploymentPaused') {
    return { condition: progressing('Unknown', 'DeploymentResumed', 'Deployment is resumed'), touched: true };
  }
  if (spec.progressDeadlineSeconds === undefined || spec.progressDeadlineSeconds === noDeadline) return undefined;
  if (newest && known && isOfAnother(known, newest))
    return { condition: begun(newest, known.lastUpdateTime), touched: true };
  if (status.replicas === status.updatedReplicas && known?.reason === available) return undefined;
  if (isComplete(deployment, status)) {
    const message = `${subject} has successfully progressed.`;
    return { condition: progressing('True', available, message), touched: true };
  }
  const isMoving = hasMoved(deployment.status ?? {}, status);
  if (newest && !known && !isMoving)
    return { condition: begun(newest, deployment.metadata.creationTimestamp), touched: true };
  if (!known || isMoving) {
    const message = `${subject} is progressing.`;
    return { condition: progressing('True', 'ReplicaSetUpdated', message), touched: true };
  }
  const leftMs = deadlineInMs(deployment, nowMs);
  if (leftMs === undefined || leftMs > 0) return undefined;
  const message = `${subject} has timed out progressing.`;
  return { condition: progressing('False', deadlineExceeded, message), touched: false };
}

/**
 * Returns true if the Progressing condition belongs to an earlier rollout, which is the case if its message does not
 * name the newest ReplicaSet. A `DeploymentResumed` condition is always treated as current.
 */
function isOfAnother({ reason, message }: DeploymentCondition, { metadata }: ReplicaSet): boolean {
  // oxlint-disable-next-line mechanisms/no-error-text -- in Kubernetes' API, only this file's message names the ReplicaSet
  return reason !== 'DeploymentResumed' && message?.includes(`"${metadata.name}"`) !== true;
}

/**
 * Returns the Progressing condition for a rollout that has just started, which restarts the progress deadline. If the
 * ReplicaSet is older than `since`, the reason is `FoundNewReplicaSet` instead of `NewReplicaSetCreated`.
 */
function begun({ metadata }: ReplicaSet, since = ''): Condition {
  const { name, creationTimestamp = '' } = metadata;
  const isNew = Date.parse(creationTimestamp) >= Date.parse(since);
  const [reason, verb] = isNew ? ['NewReplicaSetCreated', 'Created'] : ['FoundNewReplicaSet', 'Found'];
  return { type: 'Progressing', status: 'True', reason, message: `${verb} new replica set "${name}"` };
}
