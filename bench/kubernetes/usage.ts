/** Measures the CPU time and memory of each process of a control plane and of the load generators. */
import { readCpuSeconds, memoryOfRunning } from '../proc.ts';
import { secondsSince } from './row.ts';

export interface Process {
  readonly name: string;
  readonly pid: number;
  /**
   * True for load generators (the simulated nodes and the load client), which are not counted as part of the control
   * plane.
   */
  readonly isLoad?: true;
}

export interface ProcessUsage extends Omit<Process, 'pid'> {
  readonly cpuSeconds: number;
  readonly pssMiB: number;
}

export interface Usage {
  readonly seconds: number;
  /** The total CPU time of the control plane's processes, excluding load generators. */
  readonly cpuSeconds: number;
  readonly processes: readonly ProcessUsage[];
}

/**
 * Starts measuring the CPU time of the given processes and of the current process.
 * @returns a function that reports the usage since this call, and throws if any of the processes has exited
 */
export function startMeter(measured: readonly Process[]): () => Usage {
  const all: readonly Process[] = [...measured, { name: 'load client', pid: process.pid, isLoad: true }];
  const before = all.map((one) => ({ ...one, cpuBefore: readCpuSeconds(one.pid) }));
  const startMs = performance.now();
  return () => {
    const seconds = secondsSince(startMs);
    const processes = before
      .map(({ cpuBefore, ...one }) => ({ ...one, cpuSeconds: readCpuSeconds(one.pid) - cpuBefore }))
      .map(({ pid, ...one }) => ({ ...one, pssMiB: memoryOfRunning(pid)?.pssMiB ?? 0 }));
    const cpuSeconds = processes.reduce((sum, one) => sum + (one.isLoad ? 0 : one.cpuSeconds), 0);
    return { seconds, cpuSeconds, processes };
  };
}
