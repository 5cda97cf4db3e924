/**
 * Reads and builds the ReplicaSet annotations that record its revision and the size of its Deployment. Both kubectl and
 * later reconciles rely on them.
 */
import type { Deployment, ReplicaSet } from '@flotilla/api';
import { rollingUpdateBounds, desiredReplicas } from './bounds.ts';

export const revisionAnnotation = 'deployment.kubernetes.io/revision';
const revisionHistoryAnnotation = 'deployment.kubernetes.io/revision-history';
export const desiredReplicasAnnotation = 'deployment.kubernetes.io/desired-replicas';
export const maxReplicasAnnotation = 'deployment.kubernetes.io/max-replicas';

const notCopied = new Set([
  'kubectl.kubernetes.io/last-applied-configuration',
  revisionAnnotation,
  revisionHistoryAnnotation,
  desiredReplicasAnnotation,
  maxReplicasAnnotation,
  'deprecated.deployment.rollback.to',
]);

type Annotations = Readonly<Record<string, string>>;

export function revisionAnnotationOf({ metadata }: ReplicaSet | Deployment): number {
  // A non-numeric value is treated as 0 because users can edit the annotation. With NaN, the controller would try to
  // write the next revision forever.
  const revision = Number(metadata.annotations?.[revisionAnnotation] ?? 0);
  return Number.isFinite(revision) ? revision : 0;
}

/** Returns the integer value of a ReplicaSet's annotation, or undefined if it is missing or not an integer. */
export function numberIn({ metadata }: ReplicaSet, annotation: string): number | undefined {
  const text = metadata.annotations?.[annotation];
  const value = Number(text);
  return text === undefined || !Number.isSafeInteger(value) ? undefined : value;
}

/**
 * Returns the `desired-replicas` and `max-replicas` annotations, which record the Deployment's size on its ReplicaSets.
 */
export function sizeAnnotations(deployment: Deployment): Annotations {
  const replicas = desiredReplicas(deployment.spec);
  return {
    [desiredReplicasAnnotation]: String(replicas),
    [maxReplicasAnnotation]: String(replicas + rollingUpdateBounds(deployment).maxSurge),
  };
}

/**
 * Returns the Deployment's annotations that are copied to its newest ReplicaSet, such as `kubernetes.io/change-cause`.
 */
function copiedAnnotations({ metadata }: Deployment): Annotations {
  return Object.fromEntries(Object.entries(metadata.annotations ?? {}).filter(([name]) => !notCopied.has(name)));
}

/**
 * Returns the annotations that the newest ReplicaSet should have. A ReplicaSet that becomes the newest again through a
 * rollback gets the next revision, and its earlier revisions go into the `revision-history` annotation.
 */
export function newestAnnotations(
  deployment: Deployment,
  newest: ReplicaSet | undefined,
  revision: number,
): Annotations {
  const known = newest?.metadata.annotations ?? {};
  const old = newest ? revisionAnnotationOf(newest) : 0;
  const annotations = { ...known, ...copiedAnnotations(deployment), ...(!newest && sizeAnnotations(deployment)) };
  if (old >= revision) return annotations;
  const history = [known[revisionHistoryAnnotation], old === 0 ? undefined : String(old)].filter(Boolean).join(',');
  return {
    ...annotations,
    [revisionAnnotation]: String(revision),
    ...(history !== '' && { [revisionHistoryAnnotation]: history }),
  };
}
