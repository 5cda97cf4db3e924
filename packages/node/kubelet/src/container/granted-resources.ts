/**
 * Gives a pod the CPU and memory that its node has granted, which differ from its spec while a resize is pending. As in
 * Kubernetes, containers start with the granted resources.
 */
import { type Container, type Pod, type ResourceList, type ResourceRequirements, deepEqual } from '@flotilla/api';
import { withPodLimits } from '../pod/pod-limits.ts';
import { isStatic } from '../pod/pod-source.ts';
import { findContainer, findContainerStatus } from '../pod/pod-spec.ts';

export const resizable = ['cpu', 'memory'] as const;

const isResizable = (name: string): boolean => resizable.some((one) => one === name);

/** Returns `wanted` with the CPU and memory of `granted`. */
function withGranted(wanted: ResourceRequirements = {}, granted: ResourceRequirements = {}): ResourceRequirements {
  const { requests, limits, ...rest } = wanted;
  const merge = (kind: 'requests' | 'limits', own: ResourceList = {}): ResourceRequirements => {
    const amounts = [
      ...Object.entries(own).filter(([name]) => !isResizable(name)),
      ...Object.entries(granted[kind] ?? {}).filter(([name]) => isResizable(name)),
    ];
    return amounts.length > 0 ? { [kind]: Object.fromEntries(amounts) } : {};
  };
  return { ...rest, ...merge('requests', requests), ...merge('limits', limits) };
}

function mapContainers(pod: Pod, resourcesOf: (container: Container) => ResourceRequirements | undefined): Pod {
  const { containers, initContainers } = pod.spec;
  const change = (container: Container): Container => {
    const resources = resourcesOf(container);
    return resources ? { ...container, resources: withGranted(container.resources, resources) } : container;
  };
  const changed = {
    containers: containers.map(change),
    ...(initContainers && { initContainers: initContainers.map(change) }),
  };
  return { ...pod, spec: { ...pod.spec, ...changed } };
}

/**
 * Returns `pod` with the resources of `granted`, an earlier version of it. The result is `pod` itself if they are the same.
 * Both have their pod-level limits filled into their containers.
 */
export function withGrantedResources(pod: Pod, granted: Pod): Pod {
  if (pod === granted) return pod;
  const { spec } = mapContainers(pod, ({ name }) => findContainer(granted, name)?.resources ?? {});
  const resources = pod.spec.resources && withGranted(pod.spec.resources, granted.spec.resources);
  const result = { ...pod, spec: { ...spec, ...(resources && { resources }) } };
  return deepEqual(sizesOf(result), sizesOf(pod)) ? pod : result;
}

function sizesOf({ spec }: Pod): readonly ResourceList[] {
  const all = [spec, ...(spec.initContainers ?? []), ...spec.containers];
  return all.flatMap(({ resources }) => [resources?.requests ?? {}, resources?.limits ?? {}]);
}

/** Returns the pod with the resources that an earlier kubelet process has granted, according to its status. */
export function reportedGrant(pod: Pod): Pod {
  // A static pod is never resized, and its manifest may spell a quantity differently from its status.
  if (isStatic(pod)) return withPodLimits(pod);
  const { spec } = mapContainers(pod, ({ name }) => findContainerStatus(pod, name)?.resources);
  const [own, size] = [pod.spec.resources, pod.status?.resources];
  if (!own || !size) return withPodLimits({ ...pod, spec });
  // The status has the size of the whole pod, which includes amounts that only its containers set.
  const declared = (kind: 'requests' | 'limits'): ResourceList =>
    Object.fromEntries(Object.entries(size[kind] ?? {}).filter(([name]) => name in (own[kind] ?? {})));
  const resources = withGranted(own, { requests: declared('requests'), limits: declared('limits') });
  return withPodLimits({ ...pod, spec: { ...spec, resources } });
}
