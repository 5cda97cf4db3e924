/** A pod's author chooses the image, and the cluster's store may be on the same disk. So no pull fills it. */
import { statfsSync } from 'node:fs';
import { OperatingError } from '@flotilla/base';

/** A small file system keeps a twentieth free instead. */
const reserve = { bytes: 512 << 20, inodes: 10_000 };
const checkEveryBytes = 64 << 10;

export class NoSpaceError extends OperatingError {
  constructor(directory: string, kept: string) {
    super('IMAGE_PULL_FAILED', `no space left for the image: the disk of ${directory} must keep ${kept} free`);
  }
}

/** @throws NoSpaceError unless the directory's file system has so many bytes beyond its reserve */
export function checkSpace(directory: string, bytes: number): void {
  const { bsize, blocks, bavail, files, ffree } = statfsSync(directory);
  const keptBytes = Math.min(reserve.bytes, (blocks * bsize) / 20);
  const keptInodes = Math.min(reserve.inodes, Math.floor(files / 20));
  // A file system that does not count blocks or inodes reports 0 of them.
  if (blocks > 0 && bavail * bsize - bytes < keptBytes)
    throw new NoSpaceError(directory, `${Math.ceil(keptBytes / 2 ** 20)} MiB`);
  if (ffree < keptInodes) throw new NoSpaceError(directory, `${keptInodes} inodes`);
}

/** Returns a function to call before each write, which does `checkSpace` now and then. */
export function spaceGuard(directory: string): (bytes: number) => void {
  let unchecked = 0;
  return (bytes) => {
    unchecked += bytes;
    if (unchecked < checkEveryBytes) return;
    checkSpace(directory, unchecked);
    unchecked = 0;
  };
}

/** Returns the free space of the directory's file system, or 1 TiB if that does not count its blocks. */
export function freeBytes(directory: string): number {
  const { bsize, blocks, bavail } = statfsSync(directory);
  return blocks > 0 ? bavail * bsize : 2 ** 40;
}
