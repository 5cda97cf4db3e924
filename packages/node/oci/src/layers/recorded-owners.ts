/**
 * Records owners for builds whose user namespace maps only one id, where all files on disk belong to that id. A file or
 * directory has its owner in an extended attribute, which overlayfs keeps when it copies the file up. Other files can't
 * have one, so their owners are in a list. Whatever has no recorded owner belongs to root.
 */
import { ownerAttribute } from '@flotilla/linux';
import { type FileMetadata, tarTypes } from './tar.ts';

export type Owner = Pick<FileMetadata, 'uid' | 'gid'>;

/** The PAX record of the attribute. */
export const ownerRecord = `SCHILY.xattr.${ownerAttribute}`;

export function takesAttributes(type: string): boolean {
  return [tarTypes.file, '7', tarTypes.directory].includes(type);
}

export const formatOwner = ({ uid, gid }: Owner): string => `${uid}:${gid}`;

export function parseOwner(text = ''): Owner {
  const [, uid = 0, gid = 0] = /^(\d{1,10}):(\d{1,10})$/.exec(text) ?? [];
  return { uid: Number(uid), gid: Number(gid) };
}

/** Returns the PAX records of an entry with which `tar` records its owner. An image can't bring a record of its own. */
export function withOwnerRecord(
  records: Iterable<readonly [string, string]>,
  entry: Owner & { readonly type: string },
): Map<string, string> {
  const result = new Map(records);
  if (takesAttributes(entry.type) && entry.uid + entry.gid > 0) result.set(ownerRecord, formatOwner(entry));
  else result.delete(ownerRecord);
  return result;
}
