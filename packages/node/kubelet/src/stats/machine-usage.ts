/** Measures the machine by its system's counters. Nodes that share a machine all see the whole of it. */
import { readFileSync, statfsSync } from 'node:fs';
import { cpus, freemem, totalmem } from 'node:os';

export interface MachineUsage {
  /** Processor time since the boot. */
  readonly cpuNs: bigint;
  /** Bytes. */
  readonly memory: { readonly capacity: number; readonly available: number };
  /** Processes and threads; absent where the system does not tell. */
  readonly processes: { readonly max: number; readonly current: number } | undefined;
}

/** A file system: bytes, and files where it counts them. */
export interface DiskUsage {
  readonly capacity: number;
  readonly available: number;
  readonly used: number;
  /** 0 for a file system that has no limit. */
  readonly inodes: number;
  readonly inodesFree: number;
}

export function machineUsage(): MachineUsage {
  const busyMs = cpus().reduce((sum, { times }) => sum + times.user + times.nice + times.sys + times.irq, 0);
  return {
    cpuNs: BigInt(Math.round(busyMs)) * 1_000_000n,
    memory: { capacity: totalmem(), available: freemem() },
    processes: process.platform === 'linux' ? processCounts() : undefined,
  };
}

export function diskUsage(path: string): DiskUsage {
  const { blocks, bfree, bavail, bsize, files, ffree } = statfsSync(path);
  return {
    capacity: blocks * bsize,
    available: bavail * bsize,
    used: (blocks - bfree) * bsize,
    inodes: files,
    inodesFree: ffree,
  };
}

/** `0.20 0.18 0.12 1/80 11206`: after the slash, how many processes and threads there are. */
function processCounts(): { readonly max: number; readonly current: number } {
  const limitOf = (name: string): number => Number(readFileSync(`/proc/sys/kernel/${name}`, 'utf8'));
  const [, current = '0'] = /\/(\d+)/.exec(readFileSync('/proc/loadavg', 'utf8')) ?? [];
  return { max: Math.min(limitOf('pid_max'), limitOf('threads-max')), current: Number(current) };
}
