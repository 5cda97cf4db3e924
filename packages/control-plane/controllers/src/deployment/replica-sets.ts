/**
 * The ReplicaSets of a deployment as one reconcile sees them: the newest (the one of the current template, once it exists) and
 * the old ones. `Rollout` is changed in place as the reconcile writes, so that later steps count with what earlier ones did.
 */
import { type Deployment, type PodTemplateSpec, type ReplicaSet, deepEqual } from '@flotilla/api';
import { desiredReplicas } from './bounds.ts';

export interface Rollout {
  deployment: Deployment;
  newest: ReplicaSet | undefined;
  /** Oldest first. */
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

/** Puts a newer version of a ReplicaSet into the rollout. */
export function replaceInRollout(rollout: Rollout, replicaSet: ReplicaSet): void {
  const { uid } = replicaSet.metadata;
  if (rollout.newest?.metadata.uid === uid) rollout.newest = replicaSet;
  rollout.old = rollout.old.map((one) => (one.metadata.uid === uid ? replicaSet : one));
}

/** The ReplicaSets that want at least one pod. */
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

/** Distinguishes the pods of one template from those of another. */
export const podTemplateHashLabel = 'pod-template-hash';

/** Whether the ReplicaSet was made from the deployment's template; the hash label itself does not count. */
export function matchesDeploymentTemplate(replicaSet: ReplicaSet, deployment: Deployment): boolean {
  return deepEqual(withoutHash(replicaSet.spec.template), withoutHash(deployment.spec.template));
}

function withoutHash(template: PodTemplateSpec): PodTemplateSpec {
  const { [podTemplateHashLabel]: _, ...labels } = template.metadata.labels ?? {};
  return { ...template, metadata: { ...template.metadata, labels } };
}
