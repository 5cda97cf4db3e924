/**
 * Measures the machine's CPU, memory, process and disk usage from the operating system's counters. Nodes that share a
 * machine each report the usage of the whole machine.
 */
import { readFileSync, statSync, statfsSync } from 'node:fs';
import { cpus, freemem, totalmem } from 'node:os';

export interface MachineUsage {
  /** The CPU time that the machine has used since it booted, in nanoseconds. */
  readonly cpuNs: bigint;
  /** The machine's total and available memory, in bytes. */
  readonly memory: { readonly capacity: number; readonly available: number };
  /** The memory in use including caches, and the anonymous part of it, in bytes. Undefined on systems other than Linux. */
  readonly memoryInUse?: { readonly usageBytes: number; readonly rssBytes: number } | undefined;
  /** The maximum and current number of processes and threads. Undefined on systems other than Linux. */
  readonly processes: { readonly max: number; readonly current: number } | undefined;
}

/** The size and usage of a filesystem, in bytes and in inodes. */
export interface DiskUsage {
  readonly device: number;
  readonly capacity: number;
  readonly available: number;
  readonly used: number;
  /** The total number of inodes, or 0 if the filesystem has no such limit. */
  readonly inodes: number;
  readonly inodesFree: number;
}

export function machineUsage(): MachineUsage {
  const busyMs = cpus().reduce((sum, { times }) => sum + times.user + times.nice + times.sys + times.irq, 0);
  return {
    cpuNs: BigInt(Math.round(busyMs)) * 1_000_000n,
    memory: { capacity: totalmem(), available: freemem() },
    memoryInUse: process.platform === 'linux' ? memoryInUse() : undefined,
    processes: process.platform === 'linux' ? processCounts() : undefined,
  };
}

function memoryInUse(): MachineUsage['memoryInUse'] {
  const text = readFileSync('/proc/meminfo', 'latin1');
  const bytesOf = (name: string): number => Number(new RegExp(`^${name}: +(\\d+)`, 'm').exec(text)?.[1] ?? 0) * 1024;
  return { usageBytes: bytesOf('MemTotal') - bytesOf('MemFree'), rssBytes: bytesOf('AnonPages') };
}

export function diskUsage(path: string): DiskUsage {
  const { blocks, bfree, bavail, bsize, files, ffree } = statfsSync(path);
  return {
    device: statSync(path).dev,
    capacity: blocks * bsize,
    available: bavail * bsize,
    used: (blocks - bfree) * bsize,
    inodes: files,
    inodesFree: ffree,
  };
}

/**
 * Returns the maximum and current number of processes and threads. The current number follows the slash in
 * /proc/loadavg, e.g. 80 in `0.20 0.18 0.12 1/80 11206`.
 */
function processCounts(): { readonly max: number; readonly current: number } {
  const limitOf = (name: string): number => Number(readFileSync(`/proc/sys/kernel/${name}`, 'utf8'));
  const [, current = '0'] = /\/(\d+)/.exec(readFileSync('/proc/loadavg', 'utf8')) ?? [];
  return { max: Math.min(limitOf('pid_max'), limitOf('threads-max')), current: Number(current) };
}
