/**
 * Manages a container's cgroup, which enforces the container's resource limits. The cgroup is a child of the pod's
 * cgroup, and exists from the container's start until its exit.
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
import { fittedLimits, maxCpuShares, minCpuQuota, weightOf, writeLimits } from '../pod-cgroup.ts';
import type { Program } from './isolation.ts';

export interface ContainerCgroup {
  /** The controllers that are available in the container's cgroup, such as `memory`, `cpu` and `pids`. */
  readonly controllers: readonly string[];
  /**
   * Creates the cgroup if needed, and sets its limits.
   * @param maxPids the maximum number of processes and threads. Default: the current limit is kept.
   */
  limit(resources: LinuxContainerResources, maxPids?: number): void;
  /** Wraps a program so that it joins the cgroup before it does anything else. */
  enter(program: Program): Program;
  /**
   * Like `enter`, for a command that must run while the container is frozen. It joins a sibling cgroup, which has the
   * container's CPU limit, and whose memory counts toward the pod's limit.
   */
  enterBeside(program: Program, resources: LinuxContainerResources): Program;
  /** True if the kernel has OOM-killed a process of the container. */
  wasOomKilled(): boolean;
  /**
   * Kills any remaining processes and tries to remove the cgroup.
   * @returns false if the cgroup still exists, in which case the caller should retry
   */
  remove(): boolean;
}

/**
 * The number of processes that is added to `pids.max`, because the cgroup also contains two helper processes that wait
 * for the container's main process.
 */
const helperPids = 2;
/** The highest value that the kernel accepts for `pids.max`. */
const kernelMaxPids = 2 ** 22;

/**
 * A shell script that moves itself into cgroups and then executes a program. Its arguments are the cgroup files to
 * join, `--`, and the program's command line.
 */
const joinScript = 'while [ "$1" != -- ]; do echo 0 > "$1" || exit; shift; done; shift; exec "$@"';

export function containerCgroup(pod: Cgroup, id: string, sandbox?: PodSandboxConfig): ContainerCgroup {
  const [own, beside] = [childCgroup(pod, id), childCgroup(pod, `${id}-exec`)];
  return {
    controllers: cgroupControllers(own),
    limit(resources, maxPids) {
      createLimited(own, resources);
      if (maxPids !== undefined) writeCgroupFile(own, 'pids.max', Math.min(maxPids + helperPids, kernelMaxPids));
      writeLimits(pod, fittedLimits(pod, sandbox));
    },
    enter: (program) => wrapToJoin(own, program),
    enterBeside(program, resources) {
      createLimited(beside, { ...resources, memory_limit_in_bytes: 0 });
      return wrapToJoin(beside, program);
    },
    wasOomKilled: () =>
      ['memory.events', 'memory.oom_control'].some((file) => /^oom_kill [1-9]/m.test(readCgroupFile(own, file))),
    remove() {
      const both = [...own, ...beside];
      // `cgroup.kill` exists only on cgroup v2, so on v1 each process is killed individually.
      writeCgroupFile(both, 'cgroup.kill', 1);
      for (const pid of processesInCgroup(both.filter(({ version }) => version === 1))) sendSignal(pid, 'SIGKILL');
      // A process that cgroup v1 has frozen dies only once it is thawed.
      writeCgroupFile(own, 'freezer.state', 'THAWED');
      return [own, beside].map(removeCgroup).every(Boolean);
    },
  };
}

function createLimited(cgroup: Cgroup, resources: LinuxContainerResources): void {
  createCgroup(cgroup);
  for (const directory of cgroup) {
    const settings = directory.version === 1 ? v1Settings(resources) : v2Settings(resources);
    for (const [file, value] of settings) writeCgroupFile([directory], file, value);
  }
}

function wrapToJoin(cgroup: Cgroup, program: Program): Program {
  const args = ['-c', joinScript, 'sh', ...cgroupJoinFiles(cgroup), '--', program.file, ...program.args];
  return { ...program, file: 'sh', args };
}

/** A list of cgroup control files and their values, in the order in which they must be written. */
type Settings = readonly (readonly [file: string, value: string | number])[];

/**
 * Returns the cgroup v2 settings for a container. As in Kubernetes, the container gets no swap, and an OOM kill
 * terminates all its processes.
 */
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

/**
 * Returns the cgroup v1 settings for a container. As in Kubernetes, an OOM kill on v1 terminates only one process. The
 * memory-plus-swap limit is lifted first, because it must never be lower than the memory limit.
 */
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

/**
 * Extracts the memory and CPU settings from CRI resources, clamped to the kernel's ranges. A limit that is not set is
 * returned as undefined.
 */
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
