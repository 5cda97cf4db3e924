/**
 * Brings a member's data directory from an earlier format to the newest. Only this folder knows the earlier formats.
 *
 *   0   a log, a state, and a witness of version 1
 *   1   also the identity files
 *   2   the witness has the format as its version, so that lost identity files no longer look like format 0
 *
 * Each step can be interrupted and repeated. A change of format adds a step here, and a fixture for the upgrade tests.
 */
import type { Membership } from '../cluster/membership.ts';
import type { StoreSettings } from '../config/options.ts';
import { type IdentityFile, openIdentityFile } from '../identity/identity-file.ts';
import type { Files } from '../log/files.ts';
import { type DirectoryOwner, dataFormat } from '../log/witness.ts';
import { type OldDirectory, addIdentity, inferMembership, lacksIdentity } from './0-to-1.ts';

/**
 * Opens the identity of a locked data directory of any known format, and migrates the directory. For format 0 that
 * ends only when the member is admitted, with the write of its history.
 */
export async function openMigrating(old: OldDirectory): Promise<IdentityFile> {
  const { witness } = old.data;
  if (witness.format === dataFormat) return await openIdentityFile(old.place);
  // The step from format 1 to 2 changes only the witness.
  return await addIdentity(old, () => witness.raiseFormat());
}

/** Returns the membership to start with, if the data directory is of a format that does not record it. */
export async function readUnrecordedMembership(
  { dataDir: directory, membership }: StoreSettings,
  { files, owner }: { readonly files: Files; readonly owner: DirectoryOwner },
): Promise<Membership | undefined> {
  const isUnrecorded = owner.format < dataFormat && (await lacksIdentity({ files, directory }));
  return isUnrecorded ? inferMembership(membership, owner) : undefined;
}
