/** fsyncs a directory, so that created, renamed and deleted entries survive a crash. */
import { closeSync, fsync, fsyncSync, openSync } from 'node:fs';

/** Windows cannot fsync a directory opened for reading; NTFS journals directory entries anyway. */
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

/** The synchronous variant, for worker threads. */
export function syncDirectoryNow(path: string): void {
  if (!needsSync()) return;
  const descriptor = openSync(path, 'r');
  try {
    fsyncSync(descriptor);
  } finally {
    closeSync(descriptor);
  }
}
