/**
 * Recovers the Raft log from its segment files at startup. Intact, correctly chained records are kept. A torn tail that
 * was never acknowledged is truncated, with a warning. If acknowledged data is missing, the member refuses to start.
 *
 * Worked example with one segment, where a sync mark (in the segment or in the witness file) says that entry 7 was
 * synced:
 *
 *     [hardState][entries 1-4][entries 5-7][zeros]                       → intact
 *     [hardState][entries 1-4][entries 5-7][entries 8-9, torn][zeros]    → truncated after 7
 *     [hardState][entries 1-4][entries 5-7, flipped bit][entries 8-9]    → refused: a later batch follows
 *     [hardState][entries 1-4][entries 5-7, torn][zeros]                 → refused: ends below the mark
 */
import { join } from 'node:path';
import { type Logger, assert } from '@flotilla/base';
import type { Entry, EntryId, HardState } from '@flotilla/raft';
import type { Files } from './files.ts';
import { type LogRecord, laterBatchFollows, readRecord } from './record.ts';
import { type MemberIdentity, dataCorruptError, dataMissingError } from './startup-errors.ts';
import type { SegmentTail } from './segment-writer.ts';
import {
  type SegmentHeader,
  decodeSegmentHeader,
  isZero,
  readMarks,
  recordsOffset,
  segmentName,
  segmentNumber,
} from './segment.ts';
import type { WitnessState } from './witness.ts';

/** The log's in-memory record of one segment file. */
export interface SegmentExtent {
  readonly number: number;
  /** A lower bound for the indexes of the live entries in this segment. */
  lowestIndex: number;
}

export interface RecoveredLog {
  readonly hardState: HardState;
  /** The index and term of the entry that precedes `entries`. */
  readonly base: EntryId;
  readonly entries: readonly Entry[];
  /**
   * If the log's last record announces the installation of a snapshot, this is the snapshot's last entry. The applied
   * state may then be ahead of the log, but only if that state ends exactly at this entry.
   */
  readonly installing: EntryId | undefined;
  readonly segments: readonly SegmentExtent[];
  /** The position in the newest segment where the next record will be written. */
  readonly tail: SegmentTail;
}

/** The position just past the last intact record of a segment, with that record's CRC and batch number. */
interface RecordsEnd {
  readonly offset: number;
  readonly crc: number;
  readonly batch: number;
  /** True if the last intact record ended its batch, so that any later bytes belong to the next batch. */
  readonly batchEnded: boolean;
}

export interface RecoveryOptions {
  readonly files: Files;
  readonly directory: string;
  readonly identity: MemberIdentity;
  readonly witness: WitnessState;
  readonly logger: Logger;
}

/** Rebuilds the log's entries and hard state by applying its records in order. */
class Replay {
  hardState: HardState = { term: 0, vote: 0n, commit: 0 };
  base: EntryId = { index: 0, term: 0 };
  entries: Entry[] = [];
  installing: EntryId | undefined;
  readonly segments: SegmentExtent[] = [];
  /**
   * If true, entries are views into the segment's buffer, which then stays in memory until the last of those entries is
   * freed. If false, entries are copied. Views are used only for a segment that is mostly filled with records, because
   * copying a full log takes longer than reading it.
   */
  keepsSegment = false;

  get last(): EntryId {
    return this.entries.at(-1) ?? this.base;
  }

  beginSegment(header: SegmentHeader): void {
    const first = this.segments.length === 0;
    if (header.restart) this.segments.length = 0;
    if (first || header.restart) {
      this.base = { index: header.firstIndex - 1, term: header.previousTerm };
      this.entries = [];
      this.installing = undefined;
    }
    this.segments.push({ number: header.number, lowestIndex: header.firstIndex });
  }

  /** Applies one record. Returns false if the record is inconsistent with the earlier records. */
  apply(record: LogRecord): boolean {
    this.installing = undefined;
    switch (record.kind) {
      case 'hardState':
        this.hardState = { term: record.term, vote: record.vote, commit: record.commit };
        return true;
      case 'installing':
        this.installing = { index: record.index, term: record.term };
        return true;
      case 'truncate':
        return this.#truncate(record);
      case 'entries': {
        const [first] = record.entries;
        if (first?.index !== this.last.index + 1) return false;
        for (const entry of record.entries) this.entries.push(this.keepsSegment ? entry : detached(entry));
        return true;
      }
    }
  }

  /**
   * Applies a truncate record. The truncation point may be below `base`, because the segments that held the truncated
   * entries may have been removed since.
   */
  #truncate({ index, term }: { readonly index: number; readonly term: number }): boolean {
    if (index > this.last.index + 1) return false;
    for (const segment of this.segments) segment.lowestIndex = Math.min(segment.lowestIndex, index);
    if (index > this.base.index) {
      this.entries.length = index - this.base.index - 1;
    } else {
      this.entries = [];
      this.base = { index: index - 1, term };
    }
    return true;
  }
}

/** The result of reading a log. Nothing on disk has been modified yet. */
export interface ReadLog {
  readonly recovered: RecoveredLog;
  /**
   * Truncates a torn final write and syncs the log, because a killed process may have left unsynced writes. Call this
   * before writing to the log.
   */
  repair(): Promise<void>;
}

/**
 * Reads and validates all segments of the log, without modifying them.
 * @throws OperatingError if data that was durable is corrupt or missing.
 */
export async function readLog(options: RecoveryOptions): Promise<ReadLog> {
  const { files, directory, witness } = options;
  const numbers = (await files.list(directory))
    .map(segmentNumber)
    .filter((number) => number !== undefined)
    .sort((a, b) => a - b);
  const newest = numbers.at(-1);
  if (newest === undefined || newest < witness.segment) {
    const hint =
      newest === undefined ? '. If the member has or had a --wal-dir, first check that flag and its disk' : '';
    throw dataMissingError(
      join(directory, segmentName(witness.segment)),
      `the witness records this log segment${hint}`,
    );
  }
  const replay = new Replay();
  const repairs: Repair[] = [];
  let tail: SegmentTail | undefined;
  for (const number of numbers) {
    const path = join(directory, segmentName(number));
    if (tail && !numbers.includes(number - 1)) {
      throw dataMissingError(join(directory, segmentName(number - 1)), 'later log segments exist');
    }
    const next = await readSegment(
      options,
      { path, number, last: number === newest, before: tail },
      { replay, repairs },
    );
    if (next) tail = next;
  }
  const { last } = replay;
  const path = join(directory, segmentName(newest));
  if (!tail) throw dataCorruptError(path, 0, 'the log header is damaged');
  const marked = replay.entries[witness.mark.index - replay.base.index - 1];
  if (last.index < witness.mark.index) {
    const what = `the log ends with entry ${last.index}, but entry ${witness.mark.index} had been synced`;
    throw dataCorruptError(path, tail.offset, what);
  }
  if (marked && marked.term !== witness.mark.term) {
    const what = `entry ${witness.mark.index} has term ${marked.term}, but had been synced with term ${witness.mark.term}`;
    throw dataCorruptError(path, tail.offset, what);
  }
  const { base, entries, installing, segments } = replay;
  const hardState = newerHardState(replay.hardState, witness, path);
  return {
    recovered: { hardState, base, entries, installing, segments, tail },
    // Repairs are deferred until the caller has accepted the log, so that a rejected log stays unmodified.
    async repair() {
      for (const repair of repairs) await repair();
      // Sync the newest segment before removing the segments that it replaced. A killed process may have left it
      // unsynced, and until it is durable the older segments are the only copy of the log.
      await syncNewest(options, segments);
      await removeReplaced(options, numbers, segments);
    },
  };
}

function detached(entry: Entry): Entry {
  return { ...entry, data: new Uint8Array(entry.data) };
}

/** Removes old segments that a snapshot made obsolete but that a crash left on disk. */
async function removeReplaced(
  { files, directory }: RecoveryOptions,
  numbers: readonly number[],
  segments: readonly SegmentExtent[],
): Promise<void> {
  const first = segments[0]?.number ?? 0;
  const replaced = numbers.filter((number) => number < first);
  for (const number of replaced) await files.remove(join(directory, segmentName(number)));
  if (replaced.length > 0) await files.syncDirectory(directory);
}

/**
 * Syncs the newest segment and the directory. Older segments need no sync, because each was synced before the next one
 * was started.
 */
async function syncNewest({ files, directory }: RecoveryOptions, segments: readonly SegmentExtent[]): Promise<void> {
  const newest = segments.at(-1);
  assert(newest !== undefined, 'a recovered log has a segment');
  const file = await files.open(join(directory, segmentName(newest.number)), 'existing');
  try {
    await file.write([]);
  } finally {
    await file.close();
  }
  await files.syncDirectory(directory);
}

/**
 * Merges the hard state from the log with the term and vote from the witness file, which holds a second copy of them.
 * Either copy may be one write ahead of the other.
 */
function newerHardState(log: HardState, witness: WitnessState, path: string): HardState {
  if (witness.term > log.term) return { term: witness.term, vote: witness.vote, commit: log.commit };
  if (witness.term < log.term || witness.vote === log.vote || witness.vote === 0n) return log;
  if (log.vote === 0n) return { ...log, vote: witness.vote };
  throw dataCorruptError(path, 0, `the log and the witness record different votes in term ${log.term}`);
}

/** A deferred repair of a torn final write. It runs only after the whole log has been validated. */
type Repair = () => Promise<void>;

interface Reading {
  readonly replay: Replay;
  readonly repairs: Repair[];
}

interface SegmentPlace {
  readonly path: string;
  readonly number: number;
  /** Whether this is the newest segment. Only that one may end in a torn write. */
  readonly last: boolean;
  readonly before: SegmentTail | undefined;
}

/** Replays one segment file. Returns undefined if its creation never finished, and schedules its removal. */
async function readSegment(
  options: RecoveryOptions,
  place: SegmentPlace,
  { replay, repairs }: Reading,
): Promise<SegmentTail | undefined> {
  const { files, identity } = options;
  const { path, number, before } = place;
  const content = (await files.read(path)) ?? Buffer.alloc(0);
  const bytes = Buffer.from(content.buffer, content.byteOffset, content.byteLength);
  const decoded = decodeSegmentHeader(bytes, path, identity);
  if (!decoded) {
    repairs.push(removalOfBegun(options, place, bytes));
    return undefined;
  }
  const { header, crc: headerCrc } = decoded;
  if (header.number !== number)
    throw dataCorruptError(path, 32, `the header says that this is segment ${header.number}, so the file was renamed`);
  if (before && (header.previousCrc !== before.crc || header.previousBatch !== before.batch)) {
    throw dataCorruptError(path, 56, 'this log segment does not continue the previous one');
  }
  const marks = readMarks(bytes, path, headerCrc);
  replay.beginSegment(header);
  replay.keepsSegment = marks.offset * 2 > bytes.length;
  const end = readRecords(replay, { path, bytes }, { crc: headerCrc, batch: header.previousBatch });
  if (end.offset < marks.offset) {
    throw dataCorruptError(path, end.offset, `the log ends here, but had been synced up to offset ${marks.offset}`);
  }
  const { offset, crc, batch } = end;
  // Segments are zero-filled ahead of the records, so trailing zeros are a clean end. Any other trailing bytes must be
  // cut off.
  const cut = !isZero(bytes.subarray(offset));
  if (cut) repairs.push(cutOfTail(options, place, { bytes, end }));
  return { offset, crc, batch, size: cut ? offset : bytes.length, headerCrc, nextMark: marks.nextSlot };
}

/**
 * Returns a repair that removes a segment without a valid header. Records are written only after the header is synced,
 * so a newest segment without header or records was never used. In any other case this throws, because the header is
 * corrupt.
 */
function removalOfBegun(
  { files, directory, witness, logger }: RecoveryOptions,
  { path, number, last }: SegmentPlace,
  bytes: Buffer,
): Repair {
  if (!last || number <= witness.segment || laterBatchFollows(bytes, recordsOffset, -1)) {
    throw dataCorruptError(path, 0, 'the header of this log segment is damaged');
  }
  return async () => {
    logger.warn('removed an incomplete log segment', { path });
    await files.remove(path);
    await files.syncDirectory(directory);
  };
}

/** Replays a segment's records until one is incomplete or breaks the CRC chain, and returns that position. */
function readRecords(
  replay: Replay,
  { path, bytes }: { readonly path: string; readonly bytes: Buffer },
  before: { readonly crc: number; readonly batch: number },
): RecordsEnd {
  let end: RecordsEnd = { offset: recordsOffset, crc: before.crc, batch: before.batch, batchEnded: true };
  for (;;) {
    const found = readRecord(bytes, end.offset);
    if (!found || found.previous !== end.crc || found.batch < end.batch) return end;
    if (!replay.apply(found.record)) {
      throw dataCorruptError(path, end.offset, `a log record (${found.record.kind}) is out of sequence`);
    }
    end = { offset: found.end, crc: found.crc, batch: found.batch, batchEnded: found.endsBatch };
  }
}

/**
 * Returns a repair that truncates the bytes after the last intact record, if they come from a write that never
 * completed. Throws if they are followed by synced data, which means corruption.
 */
function cutOfTail(
  { files, logger }: RecoveryOptions,
  { path, last }: SegmentPlace,
  { bytes, end }: { readonly bytes: Buffer; readonly end: RecordsEnd },
): Repair {
  const torn = end.batchEnded ? end.batch + 1 : end.batch;
  if (!last || laterBatchFollows(bytes, end.offset, torn)) {
    throw dataCorruptError(path, end.offset, 'a log record is damaged, and synced records follow it');
  }
  return async () => {
    const bytesCut = bytes.length - end.offset;
    logger.warn('truncated the unsynced tail of the log', {
      path,
      offset: end.offset,
      bytes: bytesCut,
    });
    const file = await files.open(path, 'existing');
    try {
      await file.truncate(end.offset);
    } finally {
      await file.close();
    }
  };
}
