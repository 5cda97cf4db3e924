/** Applies the eviction thresholds to the disk of the volumes, which need not be the kubelet's or the images' disk. */
import { type Threshold, amountIn } from './thresholds.ts';
import type { DiskUsage } from '../stats/machine-usage.ts';
import type { Level } from './growth.ts';

export const diskResources = ['bytes', 'inodes'] as const;
export type DiskResource = (typeof diskResources)[number];
export type Levels = Readonly<Record<DiskResource, Level>>;

/** Btrfs subvolumes and ZFS datasets have their own device numbers, but share their free space. */
export function isSameDisk(a: DiskUsage, b: DiskUsage | undefined): boolean {
  return a.device === b?.device || (a.available > 0 && a.available === b?.available);
}

/** Returns the highest thresholds for a disk: those of `nodefs`, and of `imagefs` if the images are on it too. */
export function findLevels(
  disk: DiskUsage,
  thresholds: readonly Threshold[],
  { hasImages }: { readonly hasImages: boolean },
): Levels {
  const level = (name: string, available: number, capacity: number): Level => {
    if (capacity === 0) return { available: Infinity, threshold: 0 };
    const own = thresholds.filter(
      ({ signal }) => signal === `nodefs.${name}` || (hasImages && signal === `imagefs.${name}`),
    );
    return { available, threshold: Math.max(0, ...own.map(({ below }) => amountIn(below, capacity))) };
  };
  return {
    bytes: level('available', disk.available, disk.capacity),
    inodes: level('inodesFree', disk.inodesFree, disk.inodes),
  };
}

/** Returns true if bytes or inodes are below the given multiple of their threshold. */
export function isShort(levels: Levels, factor = 1): boolean {
  return Object.values(levels).some(({ available, threshold }) => available < threshold * factor);
}
