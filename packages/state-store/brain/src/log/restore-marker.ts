/**
 * Makes a restore atomic. The file `restoring` is durable in the data directory before a restore writes anything else,
 * and its removal commits the restore. No member starts from a directory that has it. Nothing is renamed, so the
 * directory may be a mount point.
 */
import { join } from 'node:path';
import { OperatingError, errorCodeOf } from '@flotilla/base';
import type { OpenDatabase } from '@flotilla/store';
import { identityNames, readIdentity } from '../identity/identity-file.ts';
import type { Incarnation } from '../identity/identity.ts';
import type { Files } from './files.ts';
import { acquireLock } from './process-lock.ts';

export const restoreMarkerName = 'restoring';
const lockName = 'restore-lock';

interface Place {
  readonly files: Files;
  readonly directory: string;
}

interface RestorePlace extends Place {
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

/** Durably records in the marker which incarnation the restore creates. Call this before writing the identity. */
export async function markIncarnation({ files, directory }: Place, incarnation: Incarnation): Promise<void> {
  const file = await files.open(join(directory, restoreMarkerName), 'existing');
  try {
    await file.write([{ position: 0, bytes: Buffer.from(incarnation) }]);
  } finally {
    await file.close();
  }
}

/**
 * True if the member's files in a directory come from an unfinished restore. The marker alone does not show that,
 * because an operator may have put the old data back beside it.
 * @param names the names in the directory
 */
export async function holdsOnlyLeftovers(place: Place, names: readonly string[]): Promise<boolean> {
  if (!names.includes(restoreMarkerName)) return false;
  if (!identityNames.some((name) => names.includes(name))) return true;
  const marker = Buffer.from((await place.files.read(join(place.directory, restoreMarkerName))) ?? []);
  try {
    return marker.includes((await readIdentity(place)).incarnation);
  } catch (error) {
    if (errorCodeOf(error) === 'DATA_CORRUPT') return marker.length > 0;
    throw error;
  }
}

export function unfinishedRestoreError(directory: string): OperatingError {
  return new OperatingError(
    'RESTORE_UNFINISHED',
    `the restore into ${directory} has not finished, so its data is incomplete. Run the restore again. To give it up, ` +
      `move everything in that directory aside, including the file "${restoreMarkerName}", before you put other data there`,
  );
}
