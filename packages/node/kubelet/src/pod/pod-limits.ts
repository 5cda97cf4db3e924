/**
 * Applies pod-level limits (`spec.resources`). A container without its own limit inherits the pod's limit. If the
 * limits of the containers that run at the same time then add up to more than the pod's limit, the containers share
 * that limit, which requires a cgroup for the pod.
 */
import { type Container, type Pod, type ResourceList, parseQuantity, podResources } from '@flotilla/api';

/** Returns a copy of the pod in which each container without its own limit has the pod-level limit. */
export function withPodLimits(pod: Pod): Pod {
  const { containers, initContainers, ephemeralContainers, resources } = pod.spec;
  if (!resources?.limits) return pod;
  const limited = <T extends Container>(container: T): T => ({
    ...container,
    resources: { ...container.resources, limits: { ...resources.limits, ...container.resources?.limits } },
  });
  const spec = {
    ...pod.spec,
    containers: containers.map(limited),
    ...(initContainers && { initContainers: initContainers.map(limited) }),
    ...(ephemeralContainers && { ephemeralContainers: ephemeralContainers.map(limited) }),
  };
  return { ...pod, spec };
}

/**
 * Returns the resources whose pod-level limit the containers must share, because their own limits add up to more than
 * that limit.
 */
export function sharedLimits(pod: Pod): readonly string[] {
  const { containers, initContainers = [], resources } = withPodLimits(pod).spec;
  const together: ResourceList = podResources({ containers, initContainers }, 'limits');
  return Object.entries(resources?.limits ?? {})
    .filter(([name, limit]) => parseQuantity(together[name] ?? '0').nanos > parseQuantity(limit).nanos)
    .map(([name]) => name);
}
