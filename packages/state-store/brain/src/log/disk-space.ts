/** How much room the disk of a directory has. */
import { statfs } from 'node:fs/promises';

/** The room on a disk. */
export interface DiskSpace {
  /** Whether the free space is less than the state's database may need to finish its work. */
  isLow(): boolean | Promise<boolean>;
}

/** The space that the state's database may need at once, with the log beside it. A small disk keeps a part of itself free. */
const reserveBytes = 64 * 1024 * 1024;
const reservePart = 1 / 16;

/** Checks the free space of the real disk at each call. If it cannot be measured, it counts as enough. */
export function createDiskSpaceCheck(directory: string): DiskSpace {
  const ask = async (): Promise<boolean> => {
    const { bsize, blocks, bfree, bavail } = await statfs(directory);
    const free = bsize * (process.getuid?.() === 0 ? bfree : bavail);
    return free < Math.min(reserveBytes, bsize * blocks * reservePart);
  };
  return { isLow: () => ask().catch(() => false) };
}
