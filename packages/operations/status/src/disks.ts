/** Measures the file systems of a node, and decides which of them are full or nearly so. */
import { constants } from 'node:fs';
import { access, readdir, stat, statfs } from 'node:fs/promises';
import { join } from 'node:path';
import type { Finding } from '@flotilla/api';
import { errorCodeOf, unlessAborted } from '@flotilla/base';
import type { DiskAmount, DiskReport } from './node-report.ts';

export interface WatchedDirectory {
  readonly path: string;
  /** Whether other disks may be mounted at the subdirectories, and are to be checked too. Default: false. */
  readonly mayHoldMounts?: boolean;
  /**
   * Returns the amount of free bytes or inodes below which the kubelet evicts pods. Default: no eviction threshold
   * applies to this directory.
   */
  readonly evictsBelow?: (resource: 'bytes' | 'inodes', capacity: number) => number;
}

const mebibyte = 1024 ** 2;
const gibibyte = 1024 ** 3;

/**
 * Returns one usage report for each file system, labeled with the path of the first given directory on it. Directories
 * that can't be read before the signal is aborted are skipped: the attempt to write to them reports the reason.
 */
export async function measureDisks(
  directories: readonly WatchedDirectory[],
  signal?: AbortSignal,
): Promise<readonly DiskReport[]> {
  const successes = async <T>(work: readonly Promise<T>[]): Promise<T[]> =>
    (await Promise.allSettled(work.map((one) => unlessAborted(one, signal)))).flatMap((one) =>
      one.status === 'fulfilled' ? [one.value] : [],
    );
  const mounts = (await successes(directories.map(listMounts))).flat();
  const byDevice = new Map<number, WatchedDirectory[]>();
  for (const [{ dev }, directory] of await successes(
    [...directories, ...mounts].map(async (one) => [await stat(one.path), one] as const),
  ))
    byDevice.set(dev, [...(byDevice.get(dev) ?? []), directory]);
  return await successes([...byDevice.values()].map(measureDisk));
}

/** Returns the subdirectories that are on another file system, or that fail to say on which one they are. */
export async function listMounts({
  path,
  mayHoldMounts = false,
}: WatchedDirectory): Promise<readonly WatchedDirectory[]> {
  if (!mayHoldMounts) return [];
  const { dev } = await stat(path);
  const mounts: WatchedDirectory[] = [];
  for (const entry of await readdir(path, { withFileTypes: true })) {
    const child = join(path, entry.name);
    if (entry.isDirectory() && (await stat(child).then((stats) => stats.dev, errorCodeOf)) !== dev)
      mounts.push({ path: child });
  }
  return mounts;
}

async function measureDisk(directories: readonly WatchedDirectory[]): Promise<DiskReport> {
  const path = directories[0]?.path ?? '';
  const { blocks, bavail, bsize, files, ffree } = await statfs(path);
  const amount = (resource: 'bytes' | 'inodes', available: number, capacity: number): DiskAmount => ({
    available,
    capacity,
    evictsBelow: Math.max(...directories.map(({ evictsBelow }) => evictsBelow?.(resource, capacity) ?? 0)),
  });
  const refusal = await access(path, constants.W_OK).catch(errorCodeOf);
  return {
    path,
    bytes: amount('bytes', bavail * bsize, blocks * bsize),
    inodes: amount('inodes', ffree, files),
    isReadOnly: refusal === 'EROFS',
  };
}

/**
 * The thresholds for disk findings. A disk is full below its eviction threshold or below `floor`, whichever is higher.
 * The "nearly full" warning starts at least `margin` above that level. On a small disk, the margin is reduced to a
 * tenth of the capacity.
 */
const limits = {
  bytes: { floor: 32 * mebibyte, margin: gibibyte, format: formatBytes },
  inodes: { floor: 100, margin: 10_000, format: (count: number): string => `${count} inodes` },
};

export function diskFindings(node: string, disk: DiskReport): readonly Finding[] {
  const subject = `node/${node}`;
  const name = `the disk of ${node} at ${disk.path}`;
  if (disk.isReadOnly) {
    const remedy = 'look for I/O errors with `dmesg` there, repair the file system, and mount it again';
    return [{ code: 'disk-read-only', subject, cause: `${name} is read-only`, remedy }];
  }
  return (['bytes', 'inodes'] as const).flatMap((resource): Finding | [] => {
    const { available, capacity, evictsBelow } = disk[resource];
    const { floor, margin, format } = limits[resource];
    const fullBelow = Math.max(evictsBelow, floor);
    const lowBelow = fullBelow + Math.max(fullBelow / 2, Math.min(margin, capacity / 10));
    if (capacity === 0 || available >= lowBelow) return [];
    const eviction = evictsBelow > 0 ? `, and pods are evicted below ${format(evictsBelow)}` : '';
    const left = `${format(available)} of ${format(capacity)} are free${eviction}`;
    const remedy = `delete files there or enlarge the disk, until ${format(Math.ceil(lowBelow))} are free`;
    return available < fullBelow
      ? { code: 'disk-full', subject, cause: `${name} is full: ${left}`, remedy }
      : { code: 'disk-low', subject, cause: `${name} is nearly full: ${left}`, remedy };
  });
}

function formatBytes(bytes: number): string {
  return bytes < gibibyte ? `${Math.round(bytes / mebibyte)} MiB` : `${(bytes / gibibyte).toFixed(1)} GiB`;
}
