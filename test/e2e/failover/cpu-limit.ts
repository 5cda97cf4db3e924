/** Limits the CPU time of a process tree with a cgroup. It supports cgroup v1 and v2. */
import { existsSync, mkdirSync, readFileSync, readdirSync, rmdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { errorCodeOf } from '@flotilla/base';

const v1Root = '/sys/fs/cgroup/cpu';
const v2Root = '/sys/fs/cgroup';
const isV1 = existsSync(join(v1Root, 'cpu.cfs_quota_us'));
const periodUs = 100_000;

export interface CpuLimit {
  /**
   * Returns the number of scheduler periods in which the processes were throttled because they had used up their quota.
   */
  throttledPeriods(): number;
  /** Removes the limit by moving the processes back to their original cgroup. */
  lift(): void;
}

/** Returns the value for tap's `skip` option: the reason why CPU time cannot be limited here, or false. */
export function skipWithoutCpuLimit(): string | false {
  const controllers = join(v2Root, 'cgroup.subtree_control');
  const hasController = isV1 || (existsSync(controllers) && /\bcpu\b/.test(readFileSync(controllers, 'utf8')));
  return !(hasController && process.getuid?.() === 0) && 'needs root and the cpu controller of cgroups';
}

/**
 * Moves a process and all its descendants into a new cgroup with a CPU limit.
 * @param cores the fraction of one core that these processes get in total
 */
export function limitCpu(pid: number, cores: number): CpuLimit {
  const root = isV1 ? v1Root : v2Root;
  const membership = isV1 ? /^\d+:(?:\w+,)*cpu(?:,\w+)*:(.*)$/m : /^0::(.*)$/m;
  const origin = join(root, membership.exec(readFileSync(`/proc/${pid}/cgroup`, 'utf8'))?.[1] ?? '/');
  const group = join(root, `flotilla-test-slow-${pid}`);
  mkdirSync(group);
  if (isV1) writeFileSync(join(group, 'cpu.cfs_quota_us'), String(cores * periodUs));
  else writeFileSync(join(group, 'cpu.max'), `${cores * periodUs} ${periodUs}`);
  moveTree(pid, group);
  const members = (): number[] => numbersIn(join(group, 'cgroup.procs'));
  return {
    throttledPeriods: () => Number(/nr_throttled (\d+)/.exec(readFileSync(join(group, 'cpu.stat'), 'utf8'))?.[1]),
    lift() {
      for (let left = members(); left.length > 0; left = members()) for (const one of left) moveTree(one, origin);
      rmdirSync(group);
    },
  };
}

/**
 * Moves a process and its descendants into a cgroup. Each parent is moved before its children are listed, so that a
 * newly forked child cannot be missed.
 */
function moveTree(pid: number, group: string): void {
  try {
    writeFileSync(join(group, 'cgroup.procs'), String(pid));
    for (const child of childrenOf(pid)) moveTree(child, group);
  } catch (error) {
    if (existsSync(`/proc/${pid}`)) throw error;
  }
}

function childrenOf(pid: number): number[] {
  return readdirSync(`/proc/${pid}/task`).flatMap((task) => {
    try {
      return numbersIn(`/proc/${pid}/task/${task}/children`);
    } catch (error) {
      // A thread may exit between the listing and the read, while its process still exists or is a zombie.
      if (['ENOENT', 'ESRCH'].includes(errorCodeOf(error) ?? '')) return [];
      throw error;
    }
  });
}

function numbersIn(file: string): number[] {
  return (readFileSync(file, 'utf8').match(/\d+/g) ?? []).map(Number);
}
