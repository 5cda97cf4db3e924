/**
 * Applies pod-level limits (`spec.resources`). A container without its own limit inherits the pod's limit. If the
 * limits of the containers that run at the same time then add up to more than the pod's limit, the containers share
 * that limit, which requires a cgroup for the pod.
 */
import {
  type Container,
  type Pod,
  type ResourceList,
  type ResourceRequirements,
  parseQuantity,
  podResources,
} from '@flotilla/api';

export function hasPodLevelResources({ spec: { resources } }: Pod): boolean {
  return Object.keys({ ...resources?.requests, ...resources?.limits }).length > 0;
}

/** Returns the requests and limits of a whole pod. It has a limit if it sets one itself, or if every container does. */
export function podSize({ spec }: Pod): ResourceRequirements {
  const all = [...(spec.initContainers ?? []), ...spec.containers];
  const hasLimit = (name: string, { resources }: Pick<Container, 'resources'>): boolean =>
    parseQuantity(resources?.limits?.[name] ?? '0').nanos > 0n;
  const requests = podResources(spec, 'requests');
  const limits = Object.entries(podResources(spec, 'limits')).filter(
    ([name]) => hasLimit(name, spec) || all.every((container) => hasLimit(name, container)),
  );
  return {
    ...(Object.keys(requests).length > 0 && { requests }),
    ...(limits.length > 0 && { limits: Object.fromEntries(limits) }),
  };
}

/** Removes the limits that a container only has from its pod. `container` is as the pod's spec declares it. */
export function withoutPodLimits(
  resources: ResourceRequirements,
  container: Container,
  pod: Pod,
): ResourceRequirements {
  const ofPod = pod.spec.resources?.limits;
  if (!ofPod) return resources;
  const { limits = {}, ...rest } = resources;
  const own = Object.entries(limits).filter(
    ([name]) => !(name in ofPod) || name in (container.resources?.limits ?? {}),
  );
  return { ...rest, ...(own.length > 0 && { limits: Object.fromEntries(own) }) };
}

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
