/**
 * Computes the limits of a pod's cgroup, which is the parent of its containers' cgroups. It limits the pod's number of
 * processes, and also its memory, because data that a container leaves in a memory-backed volume or in the pod's IPC
 * namespace stays charged to the pod after the container exits. If the pod has pod-level resources (`spec.resources`),
 * the cgroup gets exactly those.
 */
import type { Clock } from '@flotilla/base';
import { type Metrics, defaultBuckets } from '@flotilla/base/metrics';
import { type LinuxContainerResources, type PodSandboxConfig, sharedLimitsAnnotation } from '@flotilla/cri';
import { type Cgroup, childCgroup, childCgroupNames, readCgroupFile, writeCgroupFile } from '@flotilla/linux';

/** The default maximum number of processes and threads in a pod. A node can configure a different limit. */
export const defaultPodMaxPids = 4096;
/** The kernel's minimum CFS quota, in microseconds. */
export const minCpuQuota = 1000;
export const maxCpuShares = 262_144;
const maxCpuWeight = 10_000;

/**
 * Memory that is added to the pod's limit for the sandbox's helper processes, so that a container reaches its own limit
 * before the pod reaches the pod limit.
 */
const overheadBytes = 16 << 20;
const memoryFiles = ['memory.max', 'memory.limit_in_bytes'];
/**
 * The CPU quota files of cgroup v2 and v1. Both accept a quota for the kernel's default period, which is also the
 * period that Kubernetes uses.
 */
const quotaFiles = ['cpu.max', 'cpu.cfs_quota_us'];
/**
 * Returns true if a parsed cgroup value is a real limit. "Unlimited" is `max` on cgroup v2 and a number near 2^63 on
 * v1, and neither parses to a safe integer.
 */
const isLimit = Number.isSafeInteger;

/** A list of cgroup control files and the values to write to them. It may contain files of both cgroup versions. */
export type Limits = readonly (readonly [file: string, value: number | 'max'])[];

export function writeLimits(pod: Cgroup, limits: Limits): void {
  for (const [file, value] of limits) writeCgroupFile(pod, file, value);
}

/**
 * Returns the initial process, memory and CPU limits of a pod's cgroup.
 * @param maxPids the maximum number of processes and threads, or `Infinity` for no limit
 */
export function podLimits(config: PodSandboxConfig, maxPids: number): Limits {
  const resources = config.linux?.resources ?? {};
  const { memory_limit_in_bytes: bytes = 0, cpu_shares = 0 } = resources;
  const withOverhead = { cpu_shares, memory_limit_in_bytes: bytes > 0 ? bytes + overheadBytes : 0 };
  return [
    ['pids.max', Number.isFinite(maxPids) ? maxPids : 'max'],
    ...podLevelLimits(sharesLimits(config) ? resources : withOverhead),
  ];
}

/** Returns the settings for exactly the given memory limit, CPU limit and CPU weight. */
export function podLevelLimits(resources: LinuxContainerResources): Limits {
  const { memory_limit_in_bytes: bytes = 0, cpu_quota: quota = 0, cpu_shares: asked = 0 } = resources;
  const shares = Math.min(asked, maxCpuShares);
  return [
    ...(bytes > 0 && isLimit(bytes) ? memoryFiles.map((file) => [file, bytes] as const) : []),
    ...(quota > 0 ? quotaFiles.map((file) => [file, Math.max(minCpuQuota, quota)] as const) : []),
    ...(shares > 0
      ? ([
          ['cpu.shares', shares],
          ['cpu.weight', weightOf(shares)],
        ] as const)
      : []),
  ];
}

/**
 * Converts cgroup v1 CPU shares (2 to 262144) to a cgroup v2 CPU weight (1 to 10000) linearly, as Kubernetes' kubelet does
 * for a pod. runc uses a curve for containers since 1.3.2, so a pod's weight can't be derived from its containers'.
 */
export function weightOf(shares: number): number {
  return 1 + Math.floor(((shares - 2) * (maxCpuWeight - 1)) / (maxCpuShares - 2));
}

type Sandbox = Pick<PodSandboxConfig, 'annotations'>;

function sharesLimits({ annotations }: Sandbox): boolean {
  return annotations[sharedLimitsAnnotation] === 'true';
}

/** Returns which of `cpu` and `memory` can be limited for a pod, given the available cgroup controllers. */
export function limitableResources(controllers: readonly string[]): readonly string[] {
  return ['cpu', 'memory'].filter((name) => controllers.includes(name));
}

/**
 * Returns the pod's cgroup settings after one of its containers has started or been resized. Its memory limit is raised to
 * cover the containers' limits. A pod with pod-level resources keeps its settings.
 */
export function fittedLimits(pod: Cgroup, sandbox?: Sandbox): Limits {
  if (sandbox && sharesLimits(sandbox)) return [];
  const containers = childCgroupNames(pod).map((name) => childCgroup(pod, name));
  const sumOf = (file: string): number =>
    containers
      .map((container) => Number(readCgroupFile(container, file)))
      .filter((value) => isLimit(value))
      .reduce((total, value) => total + value, 0);
  return memoryFiles
    .map((file) => [file, sumOf(file) + overheadBytes] as const)
    .filter(([file, bytes]) => bytes > Number(readCgroupFile(pod, file) || Infinity));
}

/** Runs an operation on a pod's cgroup, and records its duration in a metric. */
export type CgroupTimer = (operation: 'create' | 'update' | 'destroy', run: () => unknown) => Promise<void>;

/**
 * Returns a function that times operations on pod cgroups. The metric has the prefix `kubelet_`, because in Kubernetes
 * the kubelet manages pod cgroups.
 */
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
