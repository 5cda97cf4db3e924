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

export function revisionAnnotationOf({ metadata }: ReplicaSet | Deployment): bigint {
  // Users can edit the annotation, so a value that is not an int64 is treated as 0.
  const text = metadata.annotations?.[revisionAnnotation] ?? '';
  const revision = /^[-+]?\d{1,19}$/u.test(text) ? BigInt(text) : 0n;
  return BigInt.asIntN(64, revision) === revision ? revision : 0n;
}

/** Orders ReplicaSets by revision, oldest first. */
export function compareRevisions(a: ReplicaSet, b: ReplicaSet): number {
  return Number(revisionAnnotationOf(a) - revisionAnnotationOf(b));
}

/** Returns the revision after those of the old ReplicaSets. The largest int64 has no successor, and is used again. */
export function nextRevision(old: readonly ReplicaSet[]): bigint {
  const last = old.map(revisionAnnotationOf).reduce((most, one) => (one > most ? one : most), 0n);
  return last === 2n ** 63n - 1n ? last : last + 1n;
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
  revision: bigint,
): Annotations {
  const known = newest?.metadata.annotations ?? {};
  const old = newest ? revisionAnnotationOf(newest) : 0n;
  const annotations = { ...known, ...copiedAnnotations(deployment), ...(!newest && sizeAnnotations(deployment)) };
  if (old >= revision) return annotations;
  const history = [known[revisionHistoryAnnotation], old === 0n ? undefined : String(old)].filter(Boolean).join(',');
  return {
    ...annotations,
    [revisionAnnotation]: String(revision),
    ...(history !== '' && { [revisionHistoryAnnotation]: history }),
  };
}
