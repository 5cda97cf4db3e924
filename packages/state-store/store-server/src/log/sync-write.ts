/**
 * Synchronous functions that write and sync a file. They are used by the file thread, and by callers on the main thread
 * that may block.
 */
import * as fs from 'node:fs';

/** Position, bytes and repeat count of each write, in one flat array, which is the cheapest to send to a thread. */
export type FlatWrites = readonly (number | Uint8Array)[];

export interface SyncOptions {
  /** If false, writes are not synced, and may be lost if the machine crashes. */
  readonly syncs: boolean;
}

/**
 * Performs all writes in order. Then, if `syncs` is true, makes the file's content and size durable.
 * @throws the operating system's error for a failed write. A failed sync always throws `SYNC_FAILED`, even on a full
 *   disk, because unlike a write it must not be retried.
 */
export function writeAndSync(fd: number, writes: FlatWrites, { syncs }: SyncOptions): void {
  writeAll(fd, writes);
  if (syncs) sync(fd);
}

/** Does all writes in their order. */
export function writeAll(fd: number, writes: FlatWrites): void {
  for (let i = 0; i < writes.length; i += 3) {
    writeTimes(fd, writes[i] as number, writes[i + 1] as Uint8Array, writes[i + 2] as number);
  }
}

function sync(fd: number): void {
  try {
    fs.fdatasyncSync(fd);
  } catch (error) {
    throw syncFailed(error);
  }
}

/** Returns the error for a sync that failed with `error`. */
export function syncFailed(error: unknown): Error {
  const { message } = error as Error;
  return Object.assign(new Error(`the sync failed: ${message}`, { cause: error }), { code: 'SYNC_FAILED' });
}

function writeTimes(fd: number, position: number, bytes: Uint8Array, times: number): void {
  for (let i = 0; i < times; i++) writeOne(fd, position + i * bytes.length, bytes);
}

function writeOne(fd: number, position: number, bytes: Uint8Array): void {
  for (let done = 0; done < bytes.length;) {
    done += fs.writeSync(fd, bytes, done, bytes.length - done, position + done);
  }
}
