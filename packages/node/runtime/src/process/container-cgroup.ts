/**
 * A container's cgroup, which enforces its resource limits. It exists from the container's start to its exit, below
 * the cgroup of its pod.
 */
import type { LinuxContainerResources, PodSandboxConfig } from '@flotilla/cri';
import {
  type Cgroup,
  cgroupJoinFiles,
  childCgroup,
  createCgroup,
  cgroupControllers,
  processesInCgroup,
  readCgroupFile,
  removeCgroup,
  sendSignal,
  writeCgroupFile,
} from '@flotilla/linux';
import { fittedLimits, maxCpuShares, maxCpuWeight, minCpuQuota, writeLimits } from '../pod-cgroup.ts';
import type { Program } from './isolation.ts';

export interface ContainerCgroup {
  /** The controllers that the container has a cgroup for, e.g. `memory`, `cpu` and `pids`. */
  readonly controllers: readonly string[];
  /** Creates the cgroup if needed, and sets its limits. @param maxPids Default: the limit on processes stays as it is. */
  limit(resources: LinuxContainerResources, maxPids?: number): void;
  /** Wraps a program so that it joins the cgroup before it does anything else. */
  enter(program: Program): Program;
  /** True if the kernel has OOM-killed a process of the container. */
  wasOomKilled(): boolean;
  /** Kills the processes that are left. @returns false while the cgroup is still there */
  remove(): boolean;
}

/** The cgroup also holds the two processes that wait for the container's first one. */
const helperPids = 2;
/** The kernel refuses a higher `pids.max`. */
const kernelMaxPids = 2 ** 22;

/** Arguments: the files to write to, `--`, the program. */
const joinScript = 'while [ "$1" != -- ]; do echo 0 > "$1" || exit; shift; done; shift; exec "$@"';

export function containerCgroup(pod: Cgroup, id: string, sandbox?: PodSandboxConfig): ContainerCgroup {
  const own = childCgroup(pod, id);
  return {
    controllers: cgroupControllers(own),
    limit(resources, maxPids) {
      createCgroup(own);
      for (const directory of own) {
        const settings = directory.version === 1 ? v1Settings(resources) : v2Settings(resources);
        for (const [file, value] of settings) writeCgroupFile([directory], file, value);
      }
      if (maxPids !== undefined) writeCgroupFile(own, 'pids.max', Math.min(maxPids + helperPids, kernelMaxPids));
      writeLimits(pod, fittedLimits(pod, sandbox));
    },
    enter: (program) => ({
      ...program,
      file: 'sh',
      args: ['-c', joinScript, 'sh', ...cgroupJoinFiles(own), '--', program.file, ...program.args],
    }),
    wasOomKilled: () =>
      ['memory.events', 'memory.oom_control'].some((file) => /^oom_kill [1-9]/m.test(readCgroupFile(own, file))),
    remove() {
      // Only v2 has cgroup.kill.
      writeCgroupFile(own, 'cgroup.kill', 1);
      for (const pid of processesInCgroup(own.filter(({ version }) => version === 1))) sendSignal(pid, 'SIGKILL');
      return removeCgroup(own);
    },
  };
}

/** Control files and their values, in the order in which they are written. */
type Settings = readonly (readonly [file: string, value: string | number])[];

/** As in Kubernetes, a container has no swap, and an OOM kills all its processes. */
function v2Settings(resources: LinuxContainerResources): Settings {
  const { bytes, quota, period, shares } = limitsOf(resources);
  return [
    ['memory.oom.group', 1],
    ['memory.swap.max', 0],
    ['memory.max', bytes ?? 'max'],
    ['cpu.max', `${quota ?? 'max'} ${period}`],
    ...(shares === undefined ? [] : [['cpu.weight', weightOf(shares)] as const]),
  ];
}

/** As in Kubernetes, an OOM kills only one process here. The limit with swap must never be below the one without. */
function v1Settings(resources: LinuxContainerResources): Settings {
  const { bytes = -1, quota = -1, period, shares = 1024 } = limitsOf(resources);
  return [
    ['memory.memsw.limit_in_bytes', -1],
    ['memory.limit_in_bytes', bytes],
    ['memory.memsw.limit_in_bytes', bytes],
    ['cpu.cfs_period_us', period],
    ['cpu.cfs_quota_us', quota],
    ['cpu.shares', shares],
  ];
}

/** Undefined: not set. */
function limitsOf(resources: LinuxContainerResources) {
  const {
    memory_limit_in_bytes: bytes = 0,
    cpu_quota: quota = 0,
    cpu_period: period = 0,
    cpu_shares: shares = 0,
  } = resources;
  return {
    bytes: bytes > 0 ? bytes : undefined,
    quota: quota > 0 ? Math.max(minCpuQuota, quota) : undefined,
    period: period || 100_000,
    shares: shares >= 2 ? Math.min(shares, maxCpuShares) : undefined,
  };
}

/** Maps shares (2 to 262144) to weights (1 to 10000). */
function weightOf(shares: number): number {
  return 1 + Math.floor(((shares - 2) * (maxCpuWeight - 1)) / (maxCpuShares - 2));
}
