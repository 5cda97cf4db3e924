/** Defines the eviction signals: the resources that a node can run low on, with their Kubernetes names. */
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

/**
 * The eviction signals, in the order in which crossed thresholds are handled. Memory comes first because it is the most
 * urgent.
 */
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

/** The available amount and the capacity of one eviction signal, in bytes, inodes or processes. */
export interface Observation {
  readonly available: number;
  readonly capacity: number;
}

export type Observations = Partial<Readonly<Record<Signal, Observation>>>;

/**
 * Computes the current value of each eviction signal from the node's usage. Signals whose values are unknown are
 * omitted, and so are those of a disk for which `isExempt` returns true.
 */
export function observeEvictionSignals(
  { machine, disk, imageDisk }: NodeTotals,
  isExempt: (disk: DiskUsage) => boolean = () => false,
): Observations {
  const { memory, processes } = machine;
  return {
    'memory.available': memory,
    ...(!isExempt(disk) && { ...bytesOf('nodefs.available', disk), ...filesOf('nodefs.inodesFree', disk) }),
    ...(imageDisk &&
      !isExempt(imageDisk) && {
        ...bytesOf('imagefs.available', imageDisk),
        ...filesOf('imagefs.inodesFree', imageDisk),
      }),
    ...(processes && { 'pid.available': { available: processes.max - processes.current, capacity: processes.max } }),
  };
}

/**
 * Returns the observation of a filesystem's free bytes. It is omitted if the filesystem reports no size, as ramfs and
 * many FUSE filesystems do.
 */
function bytesOf(signal: Signal, disk: DiskUsage): Observations {
  return disk.capacity === 0 ? {} : { [signal]: disk };
}

/**
 * Returns the observation of a filesystem's free inodes. It is omitted if the filesystem has no limit on the number of
 * inodes.
 */
function filesOf(signal: Signal, { inodes, inodesFree }: DiskUsage): Observations {
  return inodes === 0 ? {} : { [signal]: { available: inodesFree, capacity: inodes } };
}
