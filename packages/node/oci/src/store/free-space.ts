/**
 * Free space checks that stop an image pull from filling the disk. They are needed because a pod's author chooses the
 * image, and the cluster's store may be on the same disk.
 */
import { statfsSync } from 'node:fs';
import { OperatingError } from '@flotilla/base';

/**
 * The bytes and inodes that pulls must leave free. On a small file system the reserve is 5 % of its capacity instead.
 */
const reserve = { bytes: 512 << 20, inodes: 10_000 };
const checkEveryBytes = 64 << 10;

export class NoSpaceError extends OperatingError {
  constructor(directory: string, kept: string) {
    super('IMAGE_PULL_FAILED', `no space left for the image: the disk of ${directory} must keep ${kept} free`);
  }
}

/**
 * Checks that `bytes` can be written to the directory's file system without using the space and inodes that pulls must
 * leave free.
 * @throws NoSpaceError if there are too few free bytes or inodes
 */
export function checkSpace(directory: string, bytes: number): void {
  const { bsize, blocks, bavail, files, ffree } = statfsSync(directory);
  const keptBytes = Math.min(reserve.bytes, (blocks * bsize) / 20);
  const keptInodes = Math.min(reserve.inodes, Math.floor(files / 20));
  // Skip the check if the total is 0, which a file system reports when it does not count blocks or inodes.
  if (blocks > 0 && bavail * bsize - bytes < keptBytes)
    throw new NoSpaceError(directory, `${Math.ceil(keptBytes / 2 ** 20)} MiB`);
  if (ffree < keptInodes) throw new NoSpaceError(directory, `${keptInodes} inodes`);
}

/** Returns a function to call before each write. It runs `checkSpace` after every 64 KiB. */
export function spaceGuard(directory: string): (bytes: number) => void {
  let unchecked = 0;
  return (bytes) => {
    unchecked += bytes;
    if (unchecked < checkEveryBytes) return;
    checkSpace(directory, unchecked);
    unchecked = 0;
  };
}

/** Returns the free bytes of the directory's file system, or 1 TiB if the file system does not report block counts. */
export function freeBytes(directory: string): number {
  const { bsize, blocks, bavail } = statfsSync(directory);
  return blocks > 0 ? bavail * bsize : 2 ** 40;
}
