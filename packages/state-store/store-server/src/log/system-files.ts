/**
 * Implements `Files` on the real file system. Operations that a log batch waits for run in a dedicated thread
 * (`file-requests.ts`). Other slow operations (reading the log at startup, removing files) run in the libuv thread
 * pool. Fast operations run synchronously, because the pool is busy with syncs when several members start.
 *
 * A small write also runs synchronously if its caller may block and the disk has been fast, which saves the round trip
 * to the thread. If such a write stalls, it blocks the whole process once, and later writes use the thread again.
 */
import { closeSync, constants, mkdirSync, openSync, readFile, readdirSync } from 'node:fs';
import { promisify } from 'node:util';
import { removeOwnTree, tolerate } from '@flotilla/base';
import { DiskLatency } from './disk-latency.ts';
import { FileRequests } from './file-requests.ts';
import type { FileWrite, Files, OpenFile } from './files.ts';
import { type FlatWrites, writeAndSync } from './sync-write.ts';

/** Maximum size in bytes of a write that may run synchronously. */
const maxBlockingBytes = 16 * 1024;

export interface SystemFilesOptions {
  /** The entry point of the file thread. Tests pass one that fails. */
  readonly thread?: URL;
  /** If false, nothing is synced, despite the guarantees of `Files` (see `disk.ts`). Default: true. */
  readonly syncs?: boolean;
  /** Returns true while the process is starved of CPU time, which makes most writes seem slow. Default: never. */
  readonly isStarved?: () => boolean;
}

/** Returns a `Files` for the real disk. Its dedicated thread exits when the last open file is closed. */
export function createSystemFiles(options: SystemFilesOptions = {}): Files {
  // `file-thread.js` is in the same directory as this module, both in the source tree and in the bundle.
  const { thread = new URL('./file-thread.js', import.meta.url), syncs = true, isStarved = () => false } = options;
  const requests = new FileRequests(thread);
  const pace = new DiskLatency(isStarved);
  return {
    async makeDirectory(path) {
      mkdirSync(path, { recursive: true, mode: 0o700 });
    },
    async list(path) {
      return tolerate(['ENOENT'], () => readdirSync(path)) ?? [];
    },
    async read(path) {
      const fd = tolerate(['ENOENT'], () => openSync(path, 'r'));
      if (fd === undefined) return undefined;
      try {
        return await promisify(readFile)(fd);
      } finally {
        closeSync(fd);
      }
    },
    async open(path, mode) {
      const flags = mode === 'create' ? constants.O_RDWR | constants.O_CREAT | constants.O_EXCL : constants.O_RDWR;
      requests.hold();
      try {
        return openFile(await requests.send(['open', path, flags]), { requests, pace, syncs });
      } catch (error) {
        await requests.release();
        throw error;
      }
    },
    async remove(path) {
      await removeOwnTree(path);
    },
    async syncDirectory(path) {
      if (!syncs) return;
      requests.hold();
      try {
        await requests.send(['syncDirectory', path]);
      } finally {
        await requests.release();
      }
    },
  };
}

function openFile(
  fd: number,
  { requests, pace, syncs }: { readonly requests: FileRequests; readonly pace: DiskLatency; readonly syncs: boolean },
): OpenFile {
  return {
    async write(writes) {
      pace.took(await requests.write(fd, flatten(writes), { syncs }));
    },
    writeNow(writes) {
      // Decline while other requests are pending, because a synchronous write would overtake them.
      if (!pace.fast || !requests.idle || bytesOf(writes) > maxBlockingBytes) return false;
      const beganMs = performance.now();
      writeAndSync(fd, flatten(writes), { syncs });
      pace.took(performance.now() - beganMs);
      return true;
    },
    async truncate(size) {
      await requests.send(['truncate', fd, syncs, size]);
    },
    async close() {
      if (requests.failed) closeSync(fd);
      else await requests.send(['close', fd]);
      await requests.release();
    },
  };
}

function bytesOf(writes: readonly FileWrite[]): number {
  let sum = 0;
  for (const { bytes, times = 1 } of writes) sum += times * bytes.length;
  return sum;
}

function flatten(writes: readonly FileWrite[]): FlatWrites {
  const flat: (number | Uint8Array)[] = [];
  for (const { position, bytes, times = 1 } of writes) flat.push(position, bytes, times);
  return flat;
}
