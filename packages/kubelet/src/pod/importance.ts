/** The source of a pod, and the pods that a node must keep. */
import { type Pod, mirrorPodAnnotation } from '@flotilla/api';

/** From here on pods belong to the system, as Kubernetes counts. */
export const systemCriticalPriority = 2_000_000_000;

/** `file` for a static pod; absent or `api` for one that the API server commands. */
export const sourceAnnotation = 'kubernetes.io/config.source';

/** The static pod that this is the mirror of; undefined for any other pod. */
export function staticUidOf({ metadata }: Pick<Pod, 'metadata'>): string | undefined {
  return metadata.annotations?.[mirrorPodAnnotation];
}

/** The API server has a mirror of it, with another uid. */
export function isStatic({ metadata }: Pick<Pod, 'metadata'>): boolean {
  return metadata.annotations?.[sourceAnnotation] === 'file';
}

/** A pod as the API server commands it. Its writer may have called it static, which would spare it from eviction and deletion. */
export function commanded(pod: Pod): Pod {
  if (!isStatic(pod)) return pod;
  return {
    ...pod,
    metadata: { ...pod.metadata, annotations: { ...pod.metadata.annotations, [sourceAnnotation]: 'api' } },
  };
}

/** The node itself needs it, or nobody would start it again. */
export function isCritical({ metadata, spec }: Pod): boolean {
  return isStatic({ metadata }) || (spec.priority ?? 0) >= systemCriticalPriority;
}
