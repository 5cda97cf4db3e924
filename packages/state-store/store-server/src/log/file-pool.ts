/**
 * Executes the file requests of `file-requests.ts` until the dedicated file thread has started. A member's startup
 * syncs only a dozen small files, which takes less time than starting that thread. Syncs run in the libuv thread pool.
 * Other operations run synchronously, which is faster than a round trip to the pool.
 */
import * as fs from 'node:fs';
import { promisify } from 'node:util';
import { syncDirectory } from '@flotilla/base';
import type { FileRequest } from './file-thread.ts';
import { type FlatWrites, syncFailed, writeAll } from './sync-write.ts';

const fdatasync = promisify(fs.fdatasync);

/**
 * Duration in milliseconds above which a sync counts as slow. A slow sync means either a slow disk or a thread pool
 * that is busy with other work, such as DNS lookups.
 */
const longSyncMs = 50;

export class FilePool {
  /** The number of syncs in progress, by file descriptor. Descriptors without any are absent. */
  readonly #syncing = new Map<number, number>();
  #hasWaited = false;

  /** True if any sync so far was slow, which suggests that later syncs in the pool will be slow too. */
  get hasWaited(): boolean {
    return this.#hasWaited;
  }

  /** True if no sync is in progress on any open file. */
  get idle(): boolean {
    return this.#syncing.size === 0;
  }

  /**
   * Returns true if a sync is in progress on this file descriptor. Always false for a path, because requests by path
   * need no ordering.
   */
  serves(file: number | string): boolean {
    return typeof file === 'number' && this.#syncing.has(file);
  }

  /** Executes a file request, with the same results and errors as the file thread. */
  async do(request: FileRequest): Promise<number> {
    switch (request[0]) {
      case 'open':
        return fs.openSync(request[1], request[2], 0o600);
      case 'write': {
        const [, fd, syncs, ...writes] = request;
        return await this.#write(fd, writes, syncs);
      }
      case 'truncate': {
        const [, fd, syncs, size] = request;
        fs.ftruncateSync(fd, size);
        if (syncs) await this.#sync(fd);
        return 0;
      }
      case 'close':
        fs.closeSync(request[1]);
        return 0;
      case 'syncDirectory':
        await syncDirectory(request[1]);
        return 0;
    }
  }

  async #write(fd: number, writes: FlatWrites, syncs: boolean): Promise<number> {
    const beganMs = performance.now();
    writeAll(fd, writes);
    if (syncs) {
      await this.#sync(fd).catch((error: unknown) => {
        throw syncFailed(error);
      });
    }
    return performance.now() - beganMs;
  }

  async #sync(fd: number): Promise<void> {
    const beganMs = performance.now();
    this.#syncing.set(fd, (this.#syncing.get(fd) ?? 0) + 1);
    try {
      await fdatasync(fd);
    } finally {
      this.#hasWaited ||= performance.now() - beganMs > longSyncMs;
      const left = (this.#syncing.get(fd) ?? 0) - 1;
      if (left > 0) this.#syncing.set(fd, left);
      else this.#syncing.delete(fd);
    }
  }
}
