/**
 * Restores the original uids and gids in the extended attributes of a volume's tar archive, for a volume in which root
 * and the host user were swapped as file owners (see `kept-ids.ts`). `tar` maps file owners itself, but copies the IDs
 * in ACLs and file capabilities unchanged from the disk.
 */
import { readRecords, splitArchive } from './archive-parts.ts';
import type { ExchangedIds } from './kept-ids.ts';

/**
 * The binary layout of a POSIX ACL attribute: a version field, followed by entries that each have a tag, permissions
 * and an ID.
 */
const acl = { versionBytes: 4, entryBytes: 8, idOffset: 4, userTag: 2, groupTag: 8 };
/**
 * The layout of version 3 file capabilities. Only this version contains an ID: the root uid of the user namespace in
 * which the capabilities apply.
 */
const namespacedCapabilities = { bytes: 24, rootOffset: 20 };

/**
 * Streams a POSIX (pax) tar archive of a volume in which the IDs of root and the host user were swapped, and swaps them
 * back in ACLs and file capabilities. Every header and entry keeps its length.
 */
export async function* restoreAttributeIds(archive: AsyncIterable<Buffer>, ids: ExchangedIds): AsyncGenerator<Buffer> {
  for await (const parts of splitArchive(archive)) {
    for (const { type, bytes } of parts) if (type === 'records') restoreInRecords(bytes, ids);
    yield Buffer.concat(parts.map(({ bytes }) => bytes));
  }
}

/** Swaps the IDs of root and the host user, in place, in the ACL and file capability records of a pax header. */
function restoreInRecords(records: Buffer, { user, group }: ExchangedIds): void {
  for (const { key, value } of readRecords(records)) {
    if (key === 'SCHILY.xattr.security.capability' && value.length === namespacedCapabilities.bytes)
      exchangeId(value, namespacedCapabilities.rootOffset, user.partner);
    const aclBytes = key.startsWith('SCHILY.xattr.system.posix_acl_') ? value.length : 0;
    for (let entry = acl.versionBytes; entry + acl.entryBytes <= aclBytes; entry += acl.entryBytes) {
      const tag = value.readUInt16LE(entry);
      if (tag === acl.userTag) exchangeId(value, entry + acl.idOffset, user.partner);
      if (tag === acl.groupTag) exchangeId(value, entry + acl.idOffset, group.partner);
    }
  }
}

function exchangeId(value: Buffer, offset: number, partner: number): void {
  const id = value.readUInt32LE(offset);
  if (id === 0 || id === partner) value.writeUInt32LE(partner - id, offset);
}
