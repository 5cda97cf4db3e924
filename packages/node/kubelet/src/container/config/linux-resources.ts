/** Converts a container's requests and limits to cgroup settings and an `oom_score_adj`, as Kubernetes does. */
import {
  type Container,
  type Pod,
  type PodSpec,
  type ResourceList,
  type ResourceRequirements,
  batchResources,
  parseQuantity,
  podResources,
  qosClassOf,
  quantityMillis,
  quantityUnits,
} from '@flotilla/api';
import type { LinuxContainerResources } from '@flotilla/cri';
import { hasPodLevelResources, podSize } from '../../pod/pod-limits.ts';

/** The CFS period in microseconds, the same as in Kubernetes. */
const cpuPeriod = 100_000;
/** The lowest value of `cpu_shares` that the kernel accepts. Containers without a CPU request get this value. */
const minShares = 2;

/** The lowest CFS quota that the kernel accepts, in microseconds. */
const minQuota = 1000;

/**
 * Converts a container's requests and limits to cgroup settings. Batch resources, such as `kubernetes.io/batch-cpu`,
 * stand for a node's spare capacity. They set only limits and no CPU weight, so a container that uses them has the
 * lowest weight and gets only the CPU time that other containers do not use.
 */
export function linuxResources({ limits = {}, requests = {} }: ResourceRequirements): LinuxContainerResources {
  const batchMillis = limits[batchResources.cpu];
  const cpu = limits['cpu'] ?? (batchMillis && `${quantityUnits(batchMillis)}m`);
  const memory = memoryIn(limits);
  const requested = requests['cpu'] ?? limits['cpu'] ?? '0';
  return {
    cpu_shares: Math.max(minShares, Math.floor((quantityMillis(requested) * 1024) / 1000)),
    ...(memory !== undefined && { memory_limit_in_bytes: Number(parseQuantity(memory).nanos / 1_000_000_000n) }),
    ...(cpu !== undefined && {
      cpu_period: cpuPeriod,
      cpu_quota: quotaFor(cpu),
    }),
  };
}

/** Returns the settings of a pod's cgroup. Without pod-level resources, these are only its CPU weight and memory limit. */
export function podLinuxResources(pod: Pod): LinuxContainerResources {
  return hasPodLevelResources(pod)
    ? linuxResources(podSize(pod))
    : { ...podCpuShares(podSize(pod)), ...podMemoryLimit(pod) };
}

/** Returns the CPU shares of a pod of this size. As in Kubernetes, they follow from the request of the whole pod. */
export function podCpuShares({ requests }: ResourceRequirements): LinuxContainerResources {
  return linuxResources({ ...(requests && { requests }) });
}

/** Returns the pod-level memory limit. A pod has such a limit only if each of its containers has a memory limit. */
function podMemoryLimit({ spec }: Pod): LinuxContainerResources {
  const all = [...(spec.initContainers ?? []), ...spec.containers];
  if (all.some(({ resources }) => quantityUnits(memoryIn(resources?.limits) ?? '0') === 0)) return {};
  return { memory_limit_in_bytes: quantityUnits(memoryIn(podResources(spec, 'limits')) ?? '0') };
}

/** A CPU limit of 0 means no limit, and so does a quota of 0. */
function quotaFor(cpu: string): number {
  const millis = quantityMillis(cpu);
  return millis === 0 ? 0 : Math.max(minQuota, (millis * cpuPeriod) / 1000);
}

function memoryIn(limits: ResourceList = {}): string | undefined {
  return limits['memory'] ?? limits[batchResources.memory];
}

const guaranteed = -997;
const bestEffort = 1000;

/**
 * Returns a container's `oom_score_adj`, based on the pod's QoS class. The more memory a Burstable container requests,
 * the later it is OOM-killed.
 */
export function computeOomScoreAdjustment({ spec }: Pod, container: Container, machineMemoryBytes: number): number {
  const qos = qosClassOf(spec);
  if (qos === 'Guaranteed' || spec.priorityClassName === 'system-node-critical') return guaranteed;
  if (qos === 'BestEffort') return bestEffort;
  // A sidecar counts as requesting at least as much memory as the smallest regular container, so that it is not killed
  // before the containers that it serves.
  const isSidecar = spec.initContainers?.some(
    ({ name, restartPolicy }) => name === container.name && restartPolicy === 'Always',
  );
  const minBytes = isSidecar === true ? Math.min(...spec.containers.map(requestedBytes)) : 0;
  const bytes = Math.max(minBytes, requestedBytes(container)) + spareBytesPerContainer(spec);
  const share = Math.floor((1000 * bytes) / machineMemoryBytes);
  return Math.min(bestEffort - 1, Math.max(1000 + guaranteed, 1000 - share));
}

/** Divides the part of the pod-level memory request that no container has asked for among the containers. */
function spareBytesPerContainer(spec: PodSpec): number {
  const { containers, initContainers = [] } = spec;
  const claimed = quantityUnits(podResources({ containers, initContainers }, 'requests')['memory'] ?? '0');
  return Math.floor(Math.max(0, requestedBytes(spec) - claimed) / (containers.length + initContainers.length));
}

function requestedBytes({ resources }: Container | PodSpec): number {
  return quantityUnits(resources?.requests?.['memory'] ?? '0');
}
