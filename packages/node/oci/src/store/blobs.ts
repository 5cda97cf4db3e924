/**
 * Verifies the blobs of the image store. Hashing gigabytes for every pull and every cached build would be slow, so a
 * blob that has matched its digest is marked with a fixed modification time. Any write to the file removes the mark,
 * and a blob without it is hashed before it is trusted.
 */
import { createHash } from 'node:crypto';
import { utimesSync } from 'node:fs';
import { type FileHandle, open } from 'node:fs/promises';
import { countSpentBytes, tolerateAsync } from '@flotilla/base';
import { commitDraft } from './drafts.ts';

/** The mark, in seconds since the epoch: 2000-01-01, which every file system can store. */
const verifiedSeconds = 946_684_800;

/** Moves a file whose digest the caller has just computed to `path`, replacing any earlier copy. */
export async function commitBlob(draft: string, path: string): Promise<void> {
  utimesSync(draft, verifiedSeconds, verifiedSeconds);
  await commitDraft(draft, path);
}

/** Returns the size of the file at `path`, or undefined if it is missing or does not have the digest. */
export async function verifiedSizeOf(path: string, digest: string): Promise<number | undefined> {
  const file = await tolerateAsync(['ENOENT'], () => open(path, 'r'));
  if (!file) return undefined;
  try {
    const { size, mtimeMs } = await file.stat();
    if (mtimeMs === verifiedSeconds * 1000) return size;
    if ((await digestOfStream(file.createReadStream({ autoClose: false, highWaterMark: 1 << 18 }))) !== digest)
      return undefined;
    await mark(file);
    return size;
  } finally {
    await file.close();
  }
}

async function mark(file: FileHandle): Promise<void> {
  // A store that this process may only read is still usable. Its blobs are hashed each time.
  await tolerateAsync(['EROFS', 'EPERM', 'EACCES'], () => file.utimes(verifiedSeconds, verifiedSeconds));
}

export async function digestOfStream(chunks: AsyncIterable<Buffer>): Promise<string> {
  const hash = createHash('sha256');
  for await (const chunk of chunks) {
    hash.update(chunk);
    countSpentBytes(chunk.length);
  }
  return `sha256:${hash.digest('hex')}`;
}
