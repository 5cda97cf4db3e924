/** Tells the files of an unfinished restore, which a repeated restore may delete, from anybody else's. */
import { join } from 'node:path';
import { errorCodeOf } from '@flotilla/base';
import { identityNames } from '../log/data-directory.ts';
import { restoreMarkerName } from '../log/restore-marker.ts';
import { witnessOwner } from '../log/witness.ts';
import { type Place, readIdentity } from './identity-file.ts';
import type { Incarnation } from './identity.ts';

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
  // A restore completes the witness after the identity, so a complete witness without one is an older member's.
  if (!identityNames.some((name) => names.includes(name))) return !(await hasCompleteWitness(place));
  const marker = Buffer.from((await place.files.read(join(place.directory, restoreMarkerName))) ?? []);
  try {
    return marker.includes((await readIdentity(place)).incarnation);
  } catch (error) {
    if (errorCodeOf(error) === 'DATA_CORRUPT') return marker.length > 0;
    throw error;
  }
}

async function hasCompleteWitness({ files, directory }: Place): Promise<boolean> {
  try {
    return (await witnessOwner(files, directory)) !== undefined;
  } catch (error) {
    if (errorCodeOf(error) === 'DATA_CORRUPT') return false;
    throw error;
  }
}
