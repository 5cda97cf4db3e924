/** Reads who a member is from its data directory. Once that exists, the `--initial-…` flags no longer decide it. */
import type { Membership } from '../cluster/membership.ts';
import type { BrainSettings } from '../config/options.ts';
import { readIdentity } from '../identity/identity-file.ts';
import { directoryOwner } from '../log/data-directory.ts';
import type { Files } from '../log/files.ts';

/** Returns the membership with which the data directory was created, or undefined if there is no data yet. */
export async function readStoredMembership(
  { dataDir: directory, membership }: BrainSettings,
  files: Files,
): Promise<Membership | undefined> {
  const owner = await directoryOwner(files, directory);
  if (!owner) return undefined;
  const { firstMembers, isInitial } = await readIdentity({ files, directory });
  const members = firstMembers.map((member) => ({ ...member, id: BigInt(`0x${member.id}`) }));
  return { clusterId: owner.clusterId, members, self: { ...membership.self, id: owner.memberId }, isInitial };
}
