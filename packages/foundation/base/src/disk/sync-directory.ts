/** fsyncs a directory, so that created, renamed and deleted entries survive a crash. */
import { closeSync, fsync, fsyncSync, openSync } from 'node:fs';

/**
 * Returns whether directories need an fsync. The result is false on Windows, which cannot fsync a directory that is
 * opened for reading. NTFS journals directory entries anyway.
 */
const needsSync = (): boolean => process.platform !== 'win32';

/** Fsyncs a directory. It opens the directory synchronously, because that is faster than a thread pool round trip. */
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

/** Fsyncs a directory synchronously. It is meant for worker threads, which may block. */
export function syncDirectoryNow(path: string): void {
  if (!needsSync()) return;
  const descriptor = openSync(path, 'r');
  try {
    fsyncSync(descriptor);
  } finally {
    closeSync(descriptor);
  }
}
