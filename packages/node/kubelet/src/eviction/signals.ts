/** The resources that a node can run out of, by Kubernetes' names. */
import type { DiskUsage } from '../stats/machine-usage.ts';
import type { NodeTotals } from '../stats/usage.ts';

export type PressureCondition = 'MemoryPressure' | 'DiskPressure' | 'PIDPressure';
export type StarvedResource = 'memory' | 'ephemeral-storage' | 'inodes' | 'pids';

export interface SignalFacts {
  readonly resource: StarvedResource;
  readonly condition: PressureCondition;
}

const bytes = { resource: 'ephemeral-storage', condition: 'DiskPressure' } as const;
const files = { resource: 'inodes', condition: 'DiskPressure' } as const;

/** In the order in which they are attended to: memory runs out first. */
export const signals = {
  'memory.available': { resource: 'memory', condition: 'MemoryPressure' },
  'nodefs.available': bytes,
  'imagefs.available': bytes,
  'nodefs.inodesFree': files,
  'imagefs.inodesFree': files,
  'pid.available': { resource: 'pids', condition: 'PIDPressure' },
} as const satisfies Readonly<Record<string, SignalFacts>>;

export type Signal = keyof typeof signals;

export const signalNames = Object.keys(signals) as readonly Signal[];

/** Bytes, files or processes. */
export interface Observation {
  readonly available: number;
  readonly capacity: number;
}

export type Observations = Partial<Readonly<Record<Signal, Observation>>>;

/** Resources whose amounts are not known are absent. */
export function observeEvictionSignals({ machine, disk, imageDisk }: NodeTotals): Observations {
  const { memory, processes } = machine;
  return {
    'memory.available': memory,
    ...bytesOf('nodefs.available', disk),
    ...filesOf('nodefs.inodesFree', disk),
    ...(imageDisk && { ...bytesOf('imagefs.available', imageDisk), ...filesOf('imagefs.inodesFree', imageDisk) }),
    ...(processes && { 'pid.available': { available: processes.max - processes.current, capacity: processes.max } }),
  };
}

/** Some file systems, such as ramfs and many of FUSE, report no size. */
function bytesOf(signal: Signal, disk: DiskUsage): Observations {
  return disk.capacity === 0 ? {} : { [signal]: disk };
}

/** Some file systems have no limit on the number of files. */
function filesOf(signal: Signal, { inodes, inodesFree }: DiskUsage): Observations {
  return inodes === 0 ? {} : { [signal]: { available: inodesFree, capacity: inodes } };
}
