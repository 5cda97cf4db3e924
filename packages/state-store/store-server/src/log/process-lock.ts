/** A lock on disk that ends with its process. Node.js has no file locks, so this opens an empty database for its lock. */
import { errorCodeOf } from '@flotilla/base';
import type { OpenDatabase } from '@flotilla/mvcc';
import type { Files } from './files.ts';

/** @throws OperatingError `STATE_LOCKED` if the lock at `path` is held. */
export async function acquireLock(
  path: string,
  { files, openDatabase }: { readonly files: Files; readonly openDatabase: OpenDatabase },
): Promise<{ close(): Promise<void> }> {
  const place = { directory: path, createIfMissing: true };
  try {
    return await openDatabase(place);
  } catch (error) {
    if (errorCodeOf(error) !== 'STATE_DAMAGED') throw error;
    await files.remove(path);
    return await openDatabase(place);
  }
}
