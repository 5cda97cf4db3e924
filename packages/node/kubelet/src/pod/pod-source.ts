/** Tells static pods, mirror pods and pods from the API server apart, and which pods are critical. */
import { type Pod, mirrorPodAnnotation } from '@flotilla/api';

/** Pods of this priority or higher are system-critical, as in Kubernetes. */
export const systemCriticalPriority = 2_000_000_000;

/** `file` for a static pod; absent or `api` for a pod from the API server. */
export const sourceAnnotation = 'kubernetes.io/config.source';

/** The UID of a mirror pod's static pod; undefined for any other pod. */
export function staticUidOf({ metadata }: Pick<Pod, 'metadata'>): string | undefined {
  return metadata.annotations?.[mirrorPodAnnotation];
}

/** Whether the pod comes from a manifest file. Its mirror pod has a different UID. */
export function isStatic({ metadata }: Pick<Pod, 'metadata'>): boolean {
  return metadata.annotations?.[sourceAnnotation] === 'file';
}

/**
 * Marks a pod as coming from the API server. Its author may have marked it as static, which would protect it from
 * eviction and deletion.
 */
export function fromApiServer(pod: Pod): Pod {
  if (!isStatic(pod)) return pod;
  return {
    ...pod,
    metadata: { ...pod.metadata, annotations: { ...pod.metadata.annotations, [sourceAnnotation]: 'api' } },
  };
}

/** Critical pods are never evicted: the node needs them, or no controller would replace them. */
export function isCritical({ metadata, spec }: Pod): boolean {
  return isStatic({ metadata }) || (spec.priority ?? 0) >= systemCriticalPriority;
}
