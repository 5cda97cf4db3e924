/**
 * Restores the original uids and gids in the extended attributes of a volume's tar archive, for a volume in which root
 * and the host user were swapped as file owners (see `kept-ids.ts`). `tar` maps file owners itself, but copies the IDs
 * in ACLs and file capabilities unchanged from the disk.
 */
import type { ExchangedIds } from './kept-ids.ts';

const blockBytes = 512;
const padded = (bytes: number): number => Math.ceil(bytes / blockBytes) * blockBytes;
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
  /**
   * The part of the archive that is being read, and its remaining bytes. File data is passed on as it arrives; headers
   * and pax records are buffered until complete.
   */
  let part: { readonly type: 'header' | 'records' | 'data'; bytes: number } = { type: 'header', bytes: blockBytes };
  let collected: Buffer[] = [];
  /** The size of the next file, from its pax record, if it is too large for the regular tar header. */
  let largeSize: number | undefined;
  for await (const chunk of archive) {
    const output: Buffer[] = [];
    for (let rest = chunk; rest.length > 0;) {
      const piece = rest.subarray(0, part.bytes);
      rest = rest.subarray(piece.length);
      (part.type === 'data' ? output : collected).push(piece);
      part.bytes -= piece.length;
      if (part.bytes > 0) continue;
      const whole = Buffer.concat(collected);
      collected = [];
      output.push(whole);
      if (part.type === 'records') largeSize = restoreInRecords(whole, ids);
      if (part.type !== 'header') part = { type: 'header', bytes: blockBytes };
      else {
        const size = Number.parseInt(whole.toString('latin1', 124, 136), 8) || 0;
        const isExtended = whole.toString('latin1', 156, 157) === 'x';
        part = { type: isExtended ? 'records' : 'data', bytes: padded(largeSize ?? size) };
        largeSize = undefined;
      }
    }
    const bytes = Buffer.concat(output);
    if (bytes.length > 0) yield bytes;
  }
  if (collected.length > 0) yield Buffer.concat(collected);
}

/**
 * Swaps the IDs of root and the host user, in place, in the ACL and file capability records of a pax extended header.
 * Each record is `LENGTH KEY=VALUE\n`. Returns the value of the `size` record, if there is one.
 */
function restoreInRecords(records: Buffer, { user, group }: ExchangedIds): number | undefined {
  let size: number | undefined;
  for (let start = 0; ;) {
    const length = Number.parseInt(records.toString('latin1', start, start + 20));
    if (!(length > 0)) return size;
    const record = records.subarray(start, start + length - 1);
    const key = record.toString('latin1', record.indexOf(' ') + 1, record.indexOf('='));
    const value = record.subarray(record.indexOf('=') + 1);
    if (key === 'size') size = Number(value.toString());
    if (key === 'SCHILY.xattr.security.capability' && value.length === namespacedCapabilities.bytes)
      exchangeId(value, namespacedCapabilities.rootOffset, user.partner);
    const aclBytes = key.startsWith('SCHILY.xattr.system.posix_acl_') ? value.length : 0;
    for (let entry = acl.versionBytes; entry + acl.entryBytes <= aclBytes; entry += acl.entryBytes) {
      const tag = value.readUInt16LE(entry);
      if (tag === acl.userTag) exchangeId(value, entry + acl.idOffset, user.partner);
      if (tag === acl.groupTag) exchangeId(value, entry + acl.idOffset, group.partner);
    }
    start += length;
  }
}

function exchangeId(value: Buffer, offset: number, partner: number): void {
  const id = value.readUInt32LE(offset);
  if (id === 0 || id === partner) value.writeUInt32LE(partner - id, offset);
}
