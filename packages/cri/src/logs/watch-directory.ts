/** Notifications of changes in a directory. The system may have no watches left, so the caller must also poll. */
import { watch } from 'node:fs';
import { codeOf } from '@flotilla/base';

export interface DirectoryWatch {
  /** False when the system could not provide a watch. */
  readonly works: boolean;
  close(): void;
}

const noWatch: DirectoryWatch = { works: false, close: () => undefined };

export function watchDirectory(directory: string, changed: (file: string | null) => void): DirectoryWatch {
  try {
    const watcher = watch(directory, { persistent: false }, (_event, file) => changed(file));
    // The directory may go before its watcher.
    watcher.on('error', () => watcher.close());
    return { works: true, close: () => watcher.close() };
  } catch (error) {
    // The system's limit of watches (ENOSPC, EMFILE), or a directory that is already gone.
    if (codeOf(error) === undefined) throw error;
    return noWatch;
  }
}
