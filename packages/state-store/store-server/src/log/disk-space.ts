/** Checks whether the disk that holds a directory is low on free space. */
import { statfs } from 'node:fs/promises';

/** A check of a disk's free space. */
export interface DiskSpace {
  /** Returns true if the disk has less free space than the state machine's database may need to finish its writes. */
  isLow(): boolean | Promise<boolean>;
}

/**
 * Free space in bytes that the state's database and the log may need in one burst. On a small disk, the fraction
 * `reservePart` of its size applies instead.
 */
const reserveBytes = 64 * 1024 * 1024;
const reservePart = 1 / 16;

/**
 * Returns a check that measures the real disk's free space on each call. If the space cannot be measured, it is assumed
 * to be sufficient.
 */
export function createDiskSpaceCheck(directory: string): DiskSpace {
  const ask = async (): Promise<boolean> => {
    const { bsize, blocks, bfree, bavail } = await statfs(directory);
    const free = bsize * (process.getuid?.() === 0 ? bfree : bavail);
    return free < Math.min(reserveBytes, bsize * blocks * reservePart);
  };
  return { isLow: () => ask().catch(() => false) };
}
