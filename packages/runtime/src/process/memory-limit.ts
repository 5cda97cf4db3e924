/**
 * Enforces a memory limit without a cgroup: a container's processes are measured every second, and the caller ends the
 * container when it is over the limit. Shared memory counts proportionally, as the kernel divides it.
 */
import { readFileSync } from 'node:fs';
import type { Clock, Timer } from '@flotilla/base';
import { descendantsOf, processUsage } from '@flotilla/linux';

export interface MemoryLimit {
  /** The container's first process. Its descendants count too. */
  readonly leader: number;
  readonly limitBytes: number;
  readonly clock: Clock;
  /** Called once. */
  exceeded(usedBytes: number): void;
}

const lookEveryMs = 1000;

export function watchMemory({ leader, limitBytes, clock, exceeded }: MemoryLimit): Timer {
  const look = (): void => {
    const pids = [leader, ...descendantsOf(leader)];
    // Shared pages count several times in this sum. The exact figure is computed only if the sum is above the limit.
    if (sum(pids, (pid) => processUsage(pid)?.residentBytes ?? 0) <= limitBytes) return;
    const usedBytes = sum(pids, proportionalBytes);
    if (usedBytes <= limitBytes) return;
    timer.cancel();
    exceeded(usedBytes);
  };
  const timer = clock.every(lookEveryMs, look, { unref: true });
  return timer;
}

function proportionalBytes(pid: number): number {
  try {
    const text = readFileSync(`/proc/${pid}/smaps_rollup`, 'latin1');
    return Number(/^Pss:\s+(\d+) kB$/m.exec(text)?.[1] ?? 0) * 1024;
  } catch {
    // The process has exited, or now belongs to another user.
    return processUsage(pid)?.residentBytes ?? 0;
  }
}

function sum(pids: readonly number[], of: (pid: number) => number): number {
  return pids.reduce((total, pid) => total + of(pid), 0);
}
