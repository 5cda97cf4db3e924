/**
 * A small tmpfs for one store member's directory, which tests can fill to the last byte and empty again. Mounting it
 * needs root.
 */
import { execFileSync, spawnSync } from 'node:child_process';
import { closeSync, existsSync, mkdirSync, openSync, rmSync, writeSync } from 'node:fs';
import { type FileHandle, open } from 'node:fs/promises';
import { join } from 'node:path';

export interface SmallDisk {
  fill(): Promise<void>;
  /** Fills the disk synchronously, so that no other code in this process runs in between. */
  fillAtOnce(): void;
  empty(): void;
  /** Unmounts the disk, which discards all its files. */
  unmount(): void;
}

/** The default size of the disk: enough for a member's log and state, and little more. */
const usualMegabytes = 96;

/**
 * Returns the value for tap's `skip` option of a test that mounts a small disk: a reason, or false if this process may
 * mount.
 */
export function needsMount(): string | false {
  // Probe instead of checking the uid, because root in a container may also lack the capability to mount.
  return spawnSync('unshare', ['--mount', 'true']).status !== 0 && 'needs the right to mount';
}

/** Mounts a tmpfs at `directory`. Check {@link needsMount} first. */
export function mountSmallDisk(directory: string, megabytes = usualMegabytes): SmallDisk {
  mkdirSync(directory, { recursive: true });
  execFileSync('mount', ['-t', 'tmpfs', '-o', `size=${megabytes}m,mode=700`, 'flotilla-chaos', directory]);
  const ballast = join(directory, 'ballast');
  return {
    fill: () => fill(ballast),
    fillAtOnce: () => fillAtOnce(ballast),
    empty: () => rmSync(ballast, { force: true }),
    unmount: () => void (existsSync(directory) && spawnSync('umount', ['-l', directory])),
  };
}

async function fill(path: string): Promise<void> {
  const file = await open(path, 'w');
  try {
    for (const size of pieceSizes()) await writeUntilFull(file, Buffer.alloc(size));
  } finally {
    await file.close();
  }
}

function fillAtOnce(path: string): void {
  const descriptor = openSync(path, 'w');
  try {
    for (const size of pieceSizes()) writeUntilFullAtOnce(descriptor, Buffer.alloc(size));
  } finally {
    closeSync(descriptor);
  }
}

/** Yields decreasing write sizes in bytes, from 1 MiB down to 1, so that the disk is filled to the last byte. */
function* pieceSizes(): Generator<number> {
  for (let size = 1024 * 1024; size >= 1; size = Math.floor(size / 16)) yield size;
}

async function writeUntilFull(file: FileHandle, bytes: Uint8Array): Promise<void> {
  try {
    for (;;) await file.write(bytes);
  } catch (error) {
    refuseUnlessFull(error);
  }
}

function writeUntilFullAtOnce(descriptor: number, bytes: Uint8Array): void {
  try {
    for (;;) writeSync(descriptor, bytes);
  } catch (error) {
    refuseUnlessFull(error);
  }
}

function refuseUnlessFull(error: unknown): void {
  if ((error as NodeJS.ErrnoException).code !== 'ENOSPC') throw error;
}
