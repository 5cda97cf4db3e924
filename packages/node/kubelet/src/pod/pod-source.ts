/**
 * Distinguishes static pods, mirror pods and ordinary pods from the API server, and determines which pods are critical.
 */
import { type Pod, mirrorPodAnnotation } from '@flotilla/api';

/** Pods of this priority or higher are system-critical, as in Kubernetes. */
export const systemCriticalPriority = 2_000_000_000;

/**
 * The annotation that names a pod's source: `file` for a static pod, and absent or `api` for a pod from the API server.
 */
export const sourceAnnotation = 'kubernetes.io/config.source';

/** Returns the UID of the static pod that a mirror pod represents, or undefined if the pod is not a mirror pod. */
export function staticUidOf({ metadata }: Pick<Pod, 'metadata'>): string | undefined {
  return metadata.annotations?.[mirrorPodAnnotation];
}

/**
 * Returns true if the pod is a static pod, which comes from a manifest file. Its mirror pod is a separate object with a
 * different UID.
 */
export function isStatic({ metadata }: Pick<Pod, 'metadata'>): boolean {
  return metadata.annotations?.[sourceAnnotation] === 'file';
}

/**
 * Resets the source annotation of a pod that comes from the API server. Otherwise the pod's author could mark it as
 * static, which would protect it from eviction and deletion.
 */
export function fromApiServer(pod: Pod): Pod {
  if (!isStatic(pod)) return pod;
  return {
    ...pod,
    metadata: { ...pod.metadata, annotations: { ...pod.metadata.annotations, [sourceAnnotation]: 'api' } },
  };
}

/**
 * Returns true for static and system-critical pods. They are never evicted, because the node needs them or no
 * controller would replace them.
 */
export function isCritical({ metadata, spec }: Pod): boolean {
  return isStatic({ metadata }) || (spec.priority ?? 0) >= systemCriticalPriority;
}
