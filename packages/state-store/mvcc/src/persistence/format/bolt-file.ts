/**
 * Reads a bbolt database file, which is the format of etcd's snapshots. The file is a B+tree of buckets, each of which
 * is again a B+tree. Pages are read on demand. Numbers are little-endian.
 *
 *   page            u64 id   u16 flags   u16 count   u32 overflow pages   elements of 16 bytes
 *   branch element  u32 offset   u32 key length   u64 child page
 *   leaf element    u32 flags   u32 offset from this element   u32 key length   u32 value length
 *   bucket          u64 root page   u64 sequence; without a root page, its only leaf follows inline
 *   meta page       after the page header: u32 magic   u32 version   u32 page size   u32 flags   the root bucket
 *                   u64 freelist page   u64 page count   u64 transaction ID   u64 FNV-1a of these fields
 */
import type { FileHandle } from 'node:fs/promises';
import { OperatingError } from '@flotilla/base';

export const magic = 0xed0c_daed;
export const headerBytes = 16;
export const elementBytes = 16;
export const bucketBytes = 16;
const metaBytes = headerBytes + 16 + bucketBytes;
export const pageFlags = { branch: 0x01, leaf: 0x02, meta: 0x04, freelist: 0x10 } as const;

export interface BoltEntry {
  readonly key: Buffer;
  readonly value: Buffer;
}

export interface BoltFile {
  /** Yields the entries of a top-level bucket in key order. Yields nothing if the bucket does not exist. */
  entries(bucket: string): AsyncGenerator<BoltEntry, void>;
}

/**
 * Opens a bbolt database for reading. Returns undefined if the file has a different format. The caller closes the file.
 */
export async function openBolt(file: FileHandle): Promise<BoltFile | undefined> {
  const { size } = await file.stat();
  const read = async (position: number, length: number): Promise<Buffer> => {
    if (position + length > size) throw damaged('a page lies beyond the end of the file');
    return (await file.read(Buffer.alloc(length), 0, length, position)).buffer;
  };
  const meta = await read(0, metaBytes);
  if (meta.readUInt32LE(headerBytes) !== magic) return undefined;
  const pageBytes = meta.readUInt32LE(headerBytes + 8);

  async function* below(id: number, seen: Set<number>): AsyncGenerator<BoltEntry, void> {
    if (seen.has(id)) throw damaged('its pages do not form a tree');
    seen.add(id);
    const first = await read(id * pageBytes, pageBytes);
    const overflow = first.readUInt32LE(12);
    const page = overflow === 0 ? first : await read(id * pageBytes, (1 + overflow) * pageBytes);
    if ((page.readUInt16LE(8) & pageFlags.branch) === 0) yield* leafEntries(page);
    else for (const at of elementsOf(page)) yield* below(Number(page.readBigUInt64LE(at + 8)), seen);
  }
  async function* inBucket(bucket: Buffer): AsyncGenerator<BoltEntry, void> {
    const root = Number(bucket.readBigUInt64LE(0));
    yield* root === 0 ? leafEntries(bucket.subarray(bucketBytes)) : below(root, new Set());
  }

  return {
    async *entries(name) {
      for await (const { key, value } of inBucket(meta.subarray(-bucketBytes)))
        if (key.toString() === name) yield* inBucket(value);
    },
  };
}

function elementsOf(page: Buffer): readonly number[] {
  return Array.from({ length: page.readUInt16LE(10) }, (_, index) => headerBytes + index * elementBytes);
}

function leafEntries(page: Buffer): readonly BoltEntry[] {
  return elementsOf(page).map((at) => {
    const keyStart = at + page.readUInt32LE(at + 4);
    const valueStart = keyStart + page.readUInt32LE(at + 8);
    const end = valueStart + page.readUInt32LE(at + 12);
    if (end > page.length) throw damaged('an entry lies beyond its page');
    return { key: page.subarray(keyStart, valueStart), value: page.subarray(valueStart, end) };
  });
}

function damaged(reason: string): OperatingError {
  return new OperatingError('SNAPSHOT_DAMAGED', `etcd's snapshot was rejected: ${reason}. Save the snapshot again`);
}
