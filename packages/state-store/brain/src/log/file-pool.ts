/**
 * Serves the requests of `file-requests.ts` until their thread has started. A start syncs only a dozen small files,
 * which is faster than starting the thread. Syncs go to the process's thread pool. Other operations run synchronously,
 * which is faster than a trip to the pool.
 */
import * as fs from 'node:fs';
import { promisify } from 'node:util';
import { syncDirectory } from '@flotilla/base';
import type { FileRequest } from './file-thread.ts';
import { type FlatWrites, syncFailed, writeAll } from './sync-write.ts';

const fdatasync = promisify(fs.fdatasync);

/** A sync that takes longer has waited for other work in the pool, such as DNS lookups, or the disk is slow. */
const longSyncMs = 50;

export class FilePool {
  /** Syncs under way, of each open file that has some. */
  readonly #syncing = new Map<number, number>();
  #hasWaited = false;

  /** Whether a sync took long: the next may wait as well. */
  get hasWaited(): boolean {
    return this.#hasWaited;
  }

  /** Nothing is under way for any open file. */
  get idle(): boolean {
    return this.#syncing.size === 0;
  }

  /** Whether a request for this file descriptor is running. Requests by path need no order. */
  serves(file: number | string): boolean {
    return typeof file === 'number' && this.#syncing.has(file);
  }

  /** Runs a request. Returns and throws what the thread would. */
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
