/** A container's cgroup (v2), which enforces its resource limits. It exists from the container's start to its exit. */
import { existsSync, mkdirSync, readFileSync, rmdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { codeOf } from '@flotilla/base';
import type { LinuxContainerResources } from '@flotilla/cri';
import type { Program } from './isolation.ts';

export interface ContainerCgroup {
  /** The controllers that apply to it, such as `memory`. */
  readonly controllers: readonly string[];
  /** False if the cgroup lacks the memory controller, so that memory usage must be polled. */
  readonly limitsMemory: boolean;
  /** Creates the cgroup if needed, and sets its limits. */
  limit(resources: LinuxContainerResources): void;
  /** Wraps a program so that it joins the cgroup before it does anything else. */
  enter(program: Program): Program;
  /** True if the kernel has OOM-killed a process of the container. */
  wasOomKilled(): boolean;
  /** Kills the processes that are left. @returns false while the cgroup is still there */
  remove(): boolean;
}

/** The kernel's minimum CFS quota, in microseconds. */
const minQuota = 1000;
const maxShares = 262_144;

/** The controllers that are enabled for a cgroup's children. */
export function controllersBelow(parent: string): readonly string[] {
  return readIfThere(join(parent, 'cgroup.subtree_control')).trim().split(' ');
}

export function containerCgroup({ parent, id }: { readonly parent: string; readonly id: string }): ContainerCgroup {
  const path = join(parent, id);
  // Which files a cgroup has depends on its controllers and on the kernel.
  const set = (file: string, value: string): void => {
    if (existsSync(join(path, file))) writeFileSync(join(path, file), value);
  };
  return {
    controllers: controllersBelow(parent),
    limitsMemory: controllersBelow(parent).includes('memory'),
    limit(resources) {
      if (!existsSync(path)) mkdirSync(path);
      for (const [file, value] of Object.entries(settingsOf(resources))) set(file, value);
    },
    enter: (program) => ({
      ...program,
      file: 'sh',
      args: ['-c', 'echo 0 > "$1/cgroup.procs" && shift && exec "$@"', 'sh', path, program.file, ...program.args],
    }),
    wasOomKilled: () => /^oom_kill [1-9]/m.test(readIfThere(join(path, 'memory.events'))),
    remove() {
      try {
        set('cgroup.kill', '1');
        rmdirSync(path);
        return true;
      } catch (error) {
        // Retrying helps only while processes are exiting. Otherwise the cgroup is gone, or goes with the cluster's.
        return codeOf(error) !== 'EBUSY';
      }
    },
  };
}

/** As in Kubernetes, a container has no swap, and an OOM kills all its processes. */
function settingsOf(resources: LinuxContainerResources): Readonly<Record<string, string>> {
  const {
    memory_limit_in_bytes: bytes = 0,
    cpu_quota: quota = 0,
    cpu_period: period = 0,
    cpu_shares: shares = 0,
  } = resources;
  return {
    'memory.oom.group': '1',
    'memory.swap.max': '0',
    'memory.max': bytes > 0 ? String(bytes) : 'max',
    'cpu.max': `${quota > 0 ? Math.max(minQuota, quota) : 'max'} ${period || 100_000}`,
    ...(shares >= 2 && { 'cpu.weight': String(weightOf(shares)) }),
  };
}

/** Maps shares (2 to 262144) to weights (1 to 10000). */
function weightOf(shares: number): number {
  return 1 + Math.floor(((Math.min(shares, maxShares) - 2) * 9999) / (maxShares - 2));
}

/** Empty for a cgroup that was removed, before the read or during it. */
function readIfThere(file: string): string {
  try {
    return readFileSync(file, 'utf8');
  } catch (error) {
    if (codeOf(error) === 'ENOENT' || codeOf(error) === 'ENODEV') return '';
    throw error;
  }
}
