/**
 * Defines the file format of a log segment: its name, its header and its two sync marks. Segments are numbered
 * consecutively, and a number is never reused.
 *
 *        0 header
 *     4096 first mark, 8192 second mark
 *    12288 records, then zeros up to the end of the file, which is zero-filled ahead of the records
 *
 * The header is 80 bytes, little endian: 8 bytes of magic, u32 format version, u32 flags (1: the log restarts here),
 * u64 cluster id, u64 member id, u64 segment number, u64 first index, u64 term of the entry before that index, u64
 * batch number of the preceding record, u32 CRC of the preceding record, 8 zero bytes, u32 CRC-32 of all previous
 * fields.
 *
 * A mark is 16 bytes, little endian: u64 offset up to which the segment was synced, 4 zero bytes, u32 CRC-32 seeded
 * with the header's CRC. Each batch also writes a mark for the data synced before it, so that recovery detects the loss
 * of a synced tail. The two marks are written alternately and are on different pages, so that a torn write leaves the
 * previous mark intact.
 */
import { crc32 } from '@flotilla/base';
import type { FileWrite } from './files.ts';
import { type MemberIdentity, dataCorruptError, foreignDirectoryError, unknownFormat } from './startup-errors.ts';

/** The offset of the first record. */
export const recordsOffset = 12_288;
export const markBytes = 16;
const pageBytes = 4096;
/** One page of zeros. It is shared memory, so that the file thread can read it without a copy. */
const zeroPage = Buffer.from(new SharedArrayBuffer(pageBytes));
const headerBytes = 80;
const markOffsets = [pageBytes, 2 * pageBytes] as const;
const magic = Buffer.from('FLOTLOG\n');
const formatVersion = 1;
const restartFlag = 1;

export interface SegmentHeader {
  readonly number: number;
  /** The index of the next log entry at the time the segment was created. */
  readonly firstIndex: number;
  /** Term of the entry before `firstIndex`. */
  readonly previousTerm: number;
  /**
   * If true, all earlier segments are obsolete, because a snapshot that ends just before `firstIndex` replaced them.
   */
  readonly restart: boolean;
  readonly previousCrc: number;
  readonly previousBatch: number;
}

/**
 * Returns the writes for everything that precedes a segment's first record. Also returns the header's CRC, which the
 * first record stores as `previous`.
 */
export function encodeSegmentStart(
  identity: MemberIdentity,
  header: SegmentHeader,
): { readonly writes: readonly FileWrite[]; readonly crc: number } {
  const bytes = Buffer.alloc(headerBytes);
  magic.copy(bytes);
  bytes.writeUInt32LE(formatVersion, 8);
  bytes.writeUInt32LE(header.restart ? restartFlag : 0, 12);
  bytes.writeBigUInt64LE(identity.clusterId, 16);
  bytes.writeBigUInt64LE(identity.memberId, 24);
  bytes.writeBigUInt64LE(BigInt(header.number), 32);
  bytes.writeBigUInt64LE(BigInt(header.firstIndex), 40);
  bytes.writeBigUInt64LE(BigInt(header.previousTerm), 48);
  bytes.writeBigUInt64LE(BigInt(header.previousBatch), 56);
  bytes.writeUInt32LE(header.previousCrc, 64);
  const crc = crc32(bytes.subarray(0, headerBytes - 4));
  bytes.writeUInt32LE(crc, headerBytes - 4);
  return { writes: [{ position: 0, bytes }, ...zeroWrites(headerBytes, recordsOffset)], crc };
}

/**
 * Decodes the header at the start of `bytes`. Returns undefined if it is incomplete or its checksum is wrong.
 * @throws OperatingError if the header is intact but belongs to another member or has an unknown format version.
 */
export function decodeSegmentHeader(
  bytes: Buffer,
  path: string,
  identity: MemberIdentity,
): { readonly header: SegmentHeader; readonly crc: number } | undefined {
  if (bytes.length < recordsOffset) return undefined;
  const crc = bytes.readUInt32LE(headerBytes - 4);
  if (crc32(bytes.subarray(0, headerBytes - 4)) !== crc) return undefined;
  if (!bytes.subarray(0, 8).equals(magic)) return undefined;
  const version = bytes.readUInt32LE(8);
  if (version !== formatVersion) throw unknownFormat(path, version);
  const found = { clusterId: bytes.readBigUInt64LE(16), memberId: bytes.readBigUInt64LE(24) };
  if (found.clusterId !== identity.clusterId || found.memberId !== identity.memberId) {
    throw foreignDirectoryError(path, found, identity);
  }
  const header = {
    number: Number(bytes.readBigUInt64LE(32)),
    firstIndex: Number(bytes.readBigUInt64LE(40)),
    previousTerm: Number(bytes.readBigUInt64LE(48)),
    restart: (bytes.readUInt32LE(12) & restartFlag) !== 0,
    previousBatch: Number(bytes.readBigUInt64LE(56)),
    previousCrc: bytes.readUInt32LE(64),
  };
  return { header, crc };
}

/**
 * Returns the writes that zero-fill the range from `start` to `end`, one page at a time. The page cache may treat one
 * large write as a single unit, and would then count the whole unit as dirty for each later small write into it.
 */
export function zeroWrites(start: number, end: number): FileWrite[] {
  const aligned = Math.min(end, Math.ceil(start / pageBytes) * pageBytes);
  const times = Math.floor((end - aligned) / pageBytes);
  const rest = aligned + times * pageBytes;
  return [
    { position: start, bytes: zeroPage.subarray(0, aligned - start) },
    { position: aligned, bytes: zeroPage, times },
    { position: rest, bytes: zeroPage.subarray(0, end - rest) },
  ];
}

/** Selects one of the two positions in a segment that hold a sync mark, which records how far the segment is synced. */
export type MarkSlot = 0 | 1;

export function otherSlot(slot: MarkSlot): MarkSlot {
  return slot === 0 ? 1 : 0;
}

export function markOffset(slot: MarkSlot): number {
  return markOffsets[slot];
}

/** Encodes a sync mark, which says that the segment is synced up to `offset`, into the first bytes of `target`. */
export function writeMark(target: Buffer, offset: number, headerCrc: number): void {
  target.writeUInt32LE(offset >>> 0, 0);
  target.writeUInt32LE(Math.floor(offset / 2 ** 32), 4);
  target.writeUInt32LE(0, 8);
  target.writeUInt32LE(crc32(target.subarray(0, markBytes - 4), headerCrc), markBytes - 4);
}

/** The result of reading the two sync marks of a segment. */
export interface FoundMarks {
  /** The segment was synced up to this offset. */
  readonly offset: number;
  /** The slot for the next mark: never the slot of the newest mark. */
  readonly nextSlot: MarkSlot;
}

/**
 * Reads a segment's two sync marks, which record the offset up to which the segment is synced, and returns the higher
 * offset.
 * @throws OperatingError if both marks are corrupt, since a torn write can damage only one.
 */
export function readMarks(bytes: Buffer, path: string, headerCrc: number): FoundMarks {
  const [first, second] = [readMark(bytes, markOffsets[0], headerCrc), readMark(bytes, markOffsets[1], headerCrc)];
  if (first === undefined && second === undefined) {
    throw dataCorruptError(path, markOffsets[0], 'both sync marks of this log segment are damaged');
  }
  const newest: MarkSlot = (second ?? -1) > (first ?? -1) ? 1 : 0;
  return { offset: Math.max(first ?? 0, second ?? 0), nextSlot: otherSlot(newest) };
}

/**
 * Reads a sync mark, which records the offset up to which the segment is synced, and returns that offset. Returns 0 if
 * the mark is all zeros (never written), and undefined if it is corrupt.
 */
function readMark(bytes: Buffer, at: number, headerCrc: number): number | undefined {
  const mark = bytes.subarray(at, at + markBytes);
  if (isZero(mark)) return 0;
  const crc = crc32(mark.subarray(0, markBytes - 4), headerCrc);
  return crc === mark.readUInt32LE(markBytes - 4) ? Number(mark.readBigUInt64LE(0)) : undefined;
}

const zeros = Buffer.alloc(64 * 1024);

/** Returns true if all bytes are zero, which means that nothing was written to this area yet. */
export function isZero(bytes: Buffer): boolean {
  for (let at = 0; at < bytes.length; at += zeros.length) {
    const part = bytes.subarray(at, at + zeros.length);
    if (!part.equals(zeros.subarray(0, part.length))) return false;
  }
  return true;
}

/** The file name of a segment. */
export function segmentName(number: number): string {
  return `${number.toString(16).padStart(16, '0')}.log`;
}

/** The number in a segment's file name; undefined for other names. */
export function segmentNumber(name: string): number | undefined {
  return /^[0-9a-f]{16}\.log$/.test(name) ? Number.parseInt(name, 16) : undefined;
}
