/** The source of a pod, and the pods that a node must keep. */
import { type Pod, mirrorPodAnnotation } from '@flotilla/api';

/** Pods of this priority or higher are system-critical, as in Kubernetes. */
export const systemCriticalPriority = 2_000_000_000;

/** `file` for a static pod; absent or `api` for a pod from the API server. */
export const sourceAnnotation = 'kubernetes.io/config.source';

/** The static pod that this is the mirror of; undefined for any other pod. */
export function staticUidOf({ metadata }: Pick<Pod, 'metadata'>): string | undefined {
  return metadata.annotations?.[mirrorPodAnnotation];
}

/** Whether the pod comes from a file. The API server has a mirror of it, with another uid. */
export function isStatic({ metadata }: Pick<Pod, 'metadata'>): boolean {
  return metadata.annotations?.[sourceAnnotation] === 'file';
}

/**
 * Marks a pod as coming from the API server. Its author may have marked it as static, which would protect it from
 * eviction and deletion.
 */
export function commanded(pod: Pod): Pod {
  if (!isStatic(pod)) return pod;
  return {
    ...pod,
    metadata: { ...pod.metadata, annotations: { ...pod.metadata.annotations, [sourceAnnotation]: 'api' } },
  };
}

/** Whether the pod is critical: the node itself needs it, or no controller would start it again. */
export function isCritical({ metadata, spec }: Pod): boolean {
  return isStatic({ metadata }) || (spec.priority ?? 0) >= systemCriticalPriority;
}
