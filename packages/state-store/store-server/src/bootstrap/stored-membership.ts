/** Reads who a member is from its data directory. Once that exists, the `--initial-…` flags no longer decide it. */
import type { Membership } from '../cluster/membership.ts';
import type { StoreSettings } from '../config/options.ts';
import { readIdentity } from '../identity/identity-file.ts';
import { directoryOwner } from '../log/data-directory.ts';
import type { Files } from '../log/files.ts';
import { readUnrecordedMembership } from '../migrations/migrate.ts';

/**
 * Returns the membership with which the data directory was created, or undefined if there is no data yet. It changes
 * nothing.
 * @throws OperatingError if the directory holds another store's data, has a newer format, or has lost its identity.
 */
export async function readStoredMembership(settings: StoreSettings, files: Files): Promise<Membership | undefined> {
  const { dataDir: directory, membership } = settings;
  const owner = await directoryOwner(files, directory);
  if (!owner) return undefined;
  const unrecorded = await readUnrecordedMembership(settings, { files, owner });
  if (unrecorded) return unrecorded;
  const { firstMembers, isInitial } = await readIdentity({ files, directory });
  const members = firstMembers.map((member) => ({ ...member, id: BigInt(`0x${member.id}`) }));
  return { clusterId: owner.clusterId, members, self: { ...membership.self, id: owner.memberId }, isInitial };
}
