/**
 * Completes LevelDB's sync. A synced write syncs only the log that it went to (google/leveldb#193), and LevelDB begins
 * a new log whenever its write buffer is full. That leaves three things undone:
 *
 * - The previous log may hold unsynced batches, until a background thread has turned it into a table.
 * - The new log's directory entry is not synced.
 * - On macOS, LevelDB's `fsync` leaves the data in the drive's cache. Node's uses `F_FULLFSYNC`, which flushes all of it.
 */
import { open, readdir } from 'node:fs/promises';
import { join } from 'node:path';
import { endAll, syncDirectory, tolerateAsync } from '@flotilla/base';

export class LevelLogs {
  readonly #directory: string;
  /** The newest log whose directory entry is known to be durable. */
  #entered: string | undefined;
  #hasUnsynced = false;

  constructor(directory: string) {
    this.#directory = directory;
  }

  /** Call this after each batch. If LevelDB has synced it, resolves when it and all earlier batches are durable. */
  async written({ sync }: { readonly sync: boolean }): Promise<void> {
    if (!sync) return void (this.#hasUnsynced = true);
    const names = (await readdir(this.#directory)).filter((name) => /^\d+\.log$/.test(name));
    const older = names.sort((a, b) => Number.parseInt(a, 10) - Number.parseInt(b, 10));
    const newest = older.pop();
    if (this.#hasUnsynced) for (const name of older) await syncUnlessRemoved(join(this.#directory, name));
    if (newest !== this.#entered || process.platform === 'darwin') await syncDirectory(this.#directory);
    this.#entered = newest;
    this.#hasUnsynced = false;
  }
}

async function syncUnlessRemoved(path: string): Promise<void> {
  // LevelDB removes a log only after it has synced the table that replaces it.
  const file = await tolerateAsync(['ENOENT'], () => open(path, 'r+'));
  if (file) await endAll([() => file.datasync(), () => file.close()]);
}
