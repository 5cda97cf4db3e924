/** Makes the names in a directory durable. */
import { closeSync, fsync, fsyncSync, openSync } from 'node:fs';

/** Windows refuses to sync a directory that is open for reading. Its file system writes names to a journal by itself. */
const needsSync = (): boolean => process.platform !== 'win32';

/** Only the sync is asynchronous: opening the directory is faster than a trip to the thread pool. */
export function syncDirectory(path: string): Promise<void> {
  if (!needsSync()) return Promise.resolve();
  return new Promise((resolve, reject) => {
    const descriptor = openSync(path, 'r');
    fsync(descriptor, (error) => {
      closeSync(descriptor);
      if (error) reject(error);
      else resolve();
    });
  });
}

/** The blocking form, for a thread that may wait. */
export function syncDirectoryNow(path: string): void {
  if (!needsSync()) return;
  const descriptor = openSync(path, 'r');
  try {
    fsyncSync(descriptor);
  } finally {
    closeSync(descriptor);
  }
}
