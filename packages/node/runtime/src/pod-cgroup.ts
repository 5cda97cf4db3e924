/**
 * A pod's cgroup, the parent of its containers'. It limits the pod's processes, and also its memory: what a container
 * leaves in a memory-backed volume or in the pod's IPC namespace stays charged to the pod after it has exited. If the
 * containers share the pod's limits (`spec.resources`), it has exactly those.
 */
import type { Clock } from '@flotilla/base';
import { type Metrics, defaultBuckets } from '@flotilla/base/metrics';
import { type PodSandboxConfig, sharedLimitsAnnotation } from '@flotilla/cri';
import { type Cgroup, childCgroup, childCgroupNames, readCgroupFile, writeCgroupFile } from '@flotilla/linux';

/** The maximum number of processes and threads of a pod, unless the node sets another. */
export const defaultPodMaxPids = 4096;
/** The kernel's minimum CFS quota, in microseconds. */
export const minCpuQuota = 1000;
export const maxCpuShares = 262_144;
export const maxCpuWeight = 10_000;

/** Room for the sandbox's own processes, so that a container meets its own limit before the pod's. */
const overheadBytes = 16 << 20;
const memoryFiles = ['memory.max', 'memory.limit_in_bytes'];
/** Both take a quota for the default period, which is Kubernetes' too. */
const quotaFiles = ['cpu.max', 'cpu.cfs_quota_us'];
/** No limit is `max` on v2, and a number near 2^63 on v1. */
const isLimit = Number.isSafeInteger;

/** Control files of both cgroup versions, with their values. */
export type Limits = readonly (readonly [file: string, value: number | 'max'])[];

export function writeLimits(pod: Cgroup, limits: Limits): void {
  for (const [file, value] of limits) writeCgroupFile(pod, file, value);
}

/** @param maxPids `Infinity` for no limit */
export function podLimits(config: PodSandboxConfig, maxPids: number): Limits {
  const { memory_limit_in_bytes: limitBytes = 0, cpu_quota: quota = 0 } = config.linux?.resources ?? {};
  const bytes = (limitBytes || Infinity) + (sharesLimits(config) ? 0 : overheadBytes);
  const cpu = quota > 0 ? quotaFiles.map((file) => [file, Math.max(minCpuQuota, quota)] as const) : [];
  const memory = isLimit(bytes) ? memoryFiles.map((file) => [file, bytes] as const) : [];
  return [['pids.max', Number.isFinite(maxPids) ? maxPids : 'max'], ...memory, ...cpu];
}

type Sandbox = Pick<PodSandboxConfig, 'annotations'>;

function sharesLimits({ annotations }: Sandbox): boolean {
  return annotations[sharedLimitsAnnotation] === 'true';
}

/** The resources that a pod's cgroup with these controllers can limit. */
export function limitableResources(controllers: readonly string[]): readonly string[] {
  return ['cpu', 'memory'].filter((name) => controllers.includes(name));
}

/**
 * The pod's limits after a container has started or was resized. The pod gets the CPU weight of all its containers, because
 * weights count only among siblings, and enough memory for their limits unless they share the pod's.
 */
export function fittedLimits(pod: Cgroup, sandbox?: Sandbox): Limits {
  const containers = childCgroupNames(pod).map((name) => childCgroup(pod, name));
  const sumOf = (file: string): number =>
    containers
      .map((container) => Number(readCgroupFile(container, file)))
      .filter((value) => isLimit(value))
      .reduce((total, value) => total + value, 0);
  const weights = Object.entries({ 'cpu.shares': maxCpuShares, 'cpu.weight': maxCpuWeight })
    .map(([file, max]) => [file, Math.min(max, sumOf(file))] as const)
    .filter(([, weight]) => weight > 0);
  if (sandbox && sharesLimits(sandbox)) return weights;
  const memory = memoryFiles
    .map((file) => [file, sumOf(file) + overheadBytes] as const)
    .filter(([file, bytes]) => bytes > Number(readCgroupFile(pod, file) || Infinity));
  return [...weights, ...memory];
}

/** Runs an operation on a pod's cgroup. */
export type CgroupTimer = (operation: 'create' | 'update' | 'destroy', run: () => unknown) => Promise<void>;

/** The metric is the kubelet's, because in Kubernetes the kubelet manages the pods' cgroups. */
export function cgroupTimer(metrics: Metrics | undefined, clock: Clock): CgroupTimer {
  const durations = metrics?.histogram({
    name: 'kubelet_cgroup_manager_duration_seconds',
    help: "Duration of an operation on a pod's cgroup in seconds",
    labels: ['operation_type'],
    buckets: defaultBuckets,
  });
  return async (operation, run) => {
    const startedMs = clock.monotonicMs();
    await run();
    durations?.with(operation).observe((clock.monotonicMs() - startedMs) / 1000);
  };
}
