/**
 * Makes a restore atomic. The file `restoring` is durable in the data directory before a restore writes anything else,
 * and its removal commits the restore. No member starts from a directory that has it. Nothing is renamed, so the
 * directory may be a mount point.
 */
import { join } from 'node:path';
import { OperatingError } from '@flotilla/base';
import type { OpenDatabase } from '@flotilla/mvcc';
import type { Files } from './files.ts';
import { acquireLock } from './process-lock.ts';

export const restoreMarkerName = 'restoring';
const lockName = 'restore-lock';

interface RestorePlace {
  readonly files: Files;
  readonly directory: string;
  readonly openDatabase: OpenDatabase;
}

/**
 * Runs `restore` in a marked directory, and removes the marker if it succeeds.
 * @param restore must make everything that it writes durable
 * @throws OperatingError `STATE_LOCKED` if another restore is writing to the directory.
 */
export async function whileMarked<T>(place: RestorePlace, restore: () => Promise<T>): Promise<T> {
  const { files, directory } = place;
  const marker = join(directory, restoreMarkerName);
  const mark = async (): Promise<void> => {
    if (!(await files.list(directory)).includes(restoreMarkerName)) await (await files.open(marker, 'create')).close();
    await files.syncDirectory(directory);
  };
  await mark();
  const lock = await acquireLock(join(directory, lockName), place);
  try {
    // The previous holder of the lock may have removed the marker in the meantime.
    await mark();
    const result = await restore();
    await files.remove(marker);
    await files.syncDirectory(directory);
    return result;
  } finally {
    await lock.close();
    await files.remove(join(directory, lockName));
  }
}

export function unfinishedRestoreError(directory: string): OperatingError {
  return new OperatingError(
    'RESTORE_UNFINISHED',
    `the restore into ${directory} has not finished, so its data is incomplete. Run the restore again. To give it up, ` +
      `move everything in that directory aside, including the file "${restoreMarkerName}", before you put other data there`,
  );
}
