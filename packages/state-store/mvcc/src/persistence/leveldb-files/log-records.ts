/**
 * Reads the records of a file in LevelDB's log format, such as its manifest. The file is a sequence of 32 KiB blocks. A
 * record that does not fit in the rest of a block is split into fragments:
 *
 *     block 0: [full][full][first…]  block 1: […middle…]  block 2: […last][full] zeros or the end of the file
 *
 * A fragment consists of its masked CRC-32C (4 bytes), the length of its content (2), its kind (1), and the content.
 *
 * Reading stops where LevelDB stops: at a truncated record, or at zeros in place of a record, which is what a power
 * loss can leave of the last write. This reader rejects everything that LevelDB rejects. It also rejects data in blocks
 * after such zeros, because LevelDB would silently skip the gap and continue there.
 */
import { type LevelFile, damagedAt } from './level-file.ts';

const blockBytes = 32 * 1024;
const headerBytes = 7;

const none = 0;
const full = 1;
const first = 2;
const middle = 3;
const last = 4;

interface LogRecord {
  readonly offset: number;
  readonly content: Uint8Array;
}

interface Fragment extends LogRecord {
  readonly kind: number;
}

/**
 * Yields the records of a LevelDB log file in order.
 * @throws OperatingError `STATE_DAMAGED` at the first corrupt record
 */
export function* logRecords(file: LevelFile): Generator<LogRecord, void> {
  let parts: Fragment[] = [];
  for (const fragment of fragmentsOf(file)) {
    const { offset, kind } = fragment;
    if (!follows(parts, kind)) throw damagedAt(file, offset, 'record fragment out of sequence');
    if (kind === full || kind === first) parts = [];
    parts.push(fragment);
    if (kind !== full && kind !== last) continue;
    yield { offset: parts[0]?.offset ?? offset, content: Buffer.concat(parts.map(({ content }) => content)) };
    parts = [];
  }
}

/** Returns true if a fragment of the given kind may follow the fragments read so far for the current record. */
function follows(parts: readonly Fragment[], kind: number): boolean {
  // Empty fragments may precede a new record, because early LevelDB versions could write an empty first fragment at the
  // end of a block and then start the record in the next block.
  if (kind === full || kind === first) return parts.every(({ content }) => content.length === 0);
  return parts.length > 0 && (kind === middle || kind === last);
}

function* fragmentsOf(file: LevelFile): Generator<Fragment, void> {
  const { bytes, codecs } = file;
  for (let offset = 0; offset < bytes.length;) {
    const blockEnd = offset - (offset % blockBytes) + blockBytes;
    const end = Math.min(blockEnd, bytes.length);
    if (end - offset < headerBytes) {
      offset = blockEnd;
      continue;
    }
    const length = bytes.readUInt16LE(offset + 4);
    const kind = bytes.readUInt8(offset + 6);
    const next = offset + headerBytes + length;
    if (next > end) {
      if (end < blockEnd) return;
      throw damagedAt(file, offset, 'record overruns its block');
    }
    if (kind === none && length === 0) {
      const further = bytes.subarray(end).findIndex((byte) => byte !== 0);
      if (further === -1) return;
      throw damagedAt(file, offset, `zeros followed by more records at ${end + further}`);
    }
    if (!codecs.matches(bytes.subarray(offset + 6, next), bytes.readUInt32LE(offset))) {
      throw damagedAt(file, offset, 'record checksum mismatch');
    }
    yield { offset, kind, content: bytes.subarray(offset + headerBytes, next) };
    offset = next;
  }
}
