/** Makes the names in a directory durable. */
import { closeSync, fsync, fsyncSync, openSync } from 'node:fs';

/** Windows refuses to sync a directory that is open for reading. Its file system writes names to a journal by itself. */
const needsSync = (): boolean => process.platform !== 'win32';

/** Only the sync is waited for; to open a directory takes less than to have it opened. */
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

/** The same for a thread that may wait. */
export function syncDirectoryNow(path: string): void {
  if (!needsSync()) return;
  const descriptor = openSync(path, 'r');
  try {
    fsyncSync(descriptor);
  } finally {
    closeSync(descriptor);
  }
}
