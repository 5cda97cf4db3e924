/** The annotations that tell kubectl and later reconciles a ReplicaSet's revision, and the size of its rollout. */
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
  // Users can write the annotation. No revision follows NaN, so the controller would try to write one for ever.
  const revision = Number(metadata.annotations?.[revisionAnnotation] ?? 0);
  return Number.isFinite(revision) ? revision : 0;
}

/** The number in an annotation, if there is one. */
export function numberIn({ metadata }: ReplicaSet, annotation: string): number | undefined {
  const text = metadata.annotations?.[annotation];
  const value = Number(text);
  return text === undefined || !Number.isSafeInteger(value) ? undefined : value;
}

/** Returns the annotations that every ReplicaSet of the rollout has about its size. */
export function sizeAnnotations(deployment: Deployment): Annotations {
  const replicas = desiredReplicas(deployment.spec);
  return {
    [desiredReplicasAnnotation]: String(replicas),
    [maxReplicasAnnotation]: String(replicas + rollingUpdateBounds(deployment).maxSurge),
  };
}

/** The deployment's own annotations, as its newest ReplicaSet carries them (`kubernetes.io/change-cause` among them). */
function copiedAnnotations({ metadata }: Deployment): Annotations {
  return Object.fromEntries(Object.entries(metadata.annotations ?? {}).filter(([name]) => !notCopied.has(name)));
}

/**
 * The annotations of the newest ReplicaSet. After a rollback it gets the next revision, and records its earlier ones.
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
