/** The CPU time and memory of a control plane, and of the load beside it, by process. */
import { readCpuSeconds, memoryOfRunning } from '../proc.ts';
import { secondsSince } from './row.ts';

export interface Process {
  readonly name: string;
  readonly pid: number;
  /** True for the simulated nodes and the load client, which are no part of the control plane. */
  readonly isLoad?: true;
}

export interface ProcessUsage extends Omit<Process, 'pid'> {
  readonly cpuSeconds: number;
  readonly pssMiB: number;
}

export interface Usage {
  readonly seconds: number;
  /** The sum for the control plane. */
  readonly cpuSeconds: number;
  readonly processes: readonly ProcessUsage[];
}

/** @returns a function that reads the usage since this call, and throws if one of the processes has ended */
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
