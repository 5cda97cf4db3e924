/**
 * The ReplicaSets of a Deployment during one reconcile: the newest, which has the current pod template and may not
 * exist yet, and the old ones. A `Rollout` is updated in place after each write, so that later steps of the reconcile
 * see the results of earlier steps.
 */
import { type Deployment, type PodTemplateSpec, type ReplicaSet, deepEqual } from '@flotilla/api';
import { desiredReplicas } from './bounds.ts';

export interface Rollout {
  deployment: Deployment;
  newest: ReplicaSet | undefined;
  /** The ReplicaSets of earlier pod templates, oldest first. */
  old: readonly ReplicaSet[];
}

export function groupReplicaSets(deployment: Deployment, replicaSets: readonly ReplicaSet[]): Rollout {
  const byAge = [...replicaSets].sort(olderFirst);
  const newest = byAge.find((replicaSet) => matchesDeploymentTemplate(replicaSet, deployment));
  return { deployment, newest, old: byAge.filter((replicaSet) => replicaSet !== newest) };
}

export function olderFirst(a: ReplicaSet, b: ReplicaSet): number {
  const difference = Date.parse(a.metadata.creationTimestamp ?? '') - Date.parse(b.metadata.creationTimestamp ?? '');
  if (difference !== 0 && !Number.isNaN(difference)) return difference;
  return a.metadata.name < b.metadata.name ? -1 : 1;
}

export function allReplicaSets({ newest, old }: Rollout): readonly ReplicaSet[] {
  return newest ? [...old, newest] : old;
}

/** Replaces the rollout's copy of a ReplicaSet with an updated version of the same object. */
export function replaceInRollout(rollout: Rollout, replicaSet: ReplicaSet): void {
  const { uid } = replicaSet.metadata;
  if (rollout.newest?.metadata.uid === uid) rollout.newest = replicaSet;
  rollout.old = rollout.old.map((one) => (one.metadata.uid === uid ? replicaSet : one));
}

/** Returns the ReplicaSets whose `spec.replicas` is at least 1. */
export function activeReplicaSets(replicaSets: readonly ReplicaSet[]): readonly ReplicaSet[] {
  return replicaSets.filter(({ spec }) => desiredReplicas(spec) > 0);
}

export function wantedBy(replicaSets: readonly ReplicaSet[]): number {
  return sumOverReplicaSets(replicaSets, ({ spec }) => desiredReplicas(spec));
}

export function countAvailableReplicas(replicaSets: readonly ReplicaSet[]): number {
  return sumOverReplicaSets(replicaSets, ({ status }) => status?.availableReplicas ?? 0);
}

export function sumOverReplicaSets(
  replicaSets: readonly ReplicaSet[],
  measure: (replicaSet: ReplicaSet) => number,
): number {
  return replicaSets.reduce((total, replicaSet) => total + measure(replicaSet), 0);
}

/**
 * The label that distinguishes the pods of a Deployment's different pod templates. Its value is a hash of the template.
 */
export const podTemplateHashLabel = 'pod-template-hash';

/** Returns true if the ReplicaSet's pod template equals the Deployment's, ignoring the `pod-template-hash` label. */
export function matchesDeploymentTemplate(replicaSet: ReplicaSet, deployment: Deployment): boolean {
  return deepEqual(withoutHash(replicaSet.spec.template), withoutHash(deployment.spec.template));
}

function withoutHash(template: PodTemplateSpec): PodTemplateSpec {
  const { [podTemplateHashLabel]: _, ...labels } = template.metadata.labels ?? {};
  return { ...template, metadata: { ...template.metadata, labels } };
}
