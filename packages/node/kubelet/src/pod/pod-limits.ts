/**
 * Limits of a whole pod (`spec.resources`). A container without a limit of its own gets the pod's. If the limits of the containers that run
 * together then add up to more, the containers share the pod's limit, which takes a cgroup for the pod.
 */
import { type Container, type Pod, type ResourceList, parseQuantity, podResources } from '@flotilla/api';

/** The pod as its node runs it. */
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

/** The resources of which the containers together could use more than the pod may. */
export function sharedLimits(pod: Pod): readonly string[] {
  const { containers, initContainers = [], resources } = withPodLimits(pod).spec;
  const together: ResourceList = podResources({ containers, initContainers }, 'limits');
  return Object.entries(resources?.limits ?? {})
    .filter(([name, limit]) => parseQuantity(together[name] ?? '0').nanos > parseQuantity(limit).nanos)
    .map(([name]) => name);
}
