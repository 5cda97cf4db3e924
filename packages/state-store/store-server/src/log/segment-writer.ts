/**
 * Writes batches to one log segment. Each batch is one write with one sync. It consists of the records, the mark that
 * says how far the segment was synced before this batch, and occasionally zeros for later batches to overwrite.
 *
 * The file is zero-filled ahead because a sync that does not grow the file takes half the time. The zeros are written
 * together with a batch, one step at a time, because a background write would delay the file's syncs just as much.
 *
 * Invariants: only one batch is in flight; a mark only covers bytes whose sync has completed.
 */
import { assert } from '@flotilla/base';
import type { FileWrite, OpenFile } from './files.ts';
import { type LogRecord, recordBytes, writeRecord } from './record.ts';
import { type MarkSlot, markBytes, markOffset, otherSlot, recordsOffset, writeMark, zeroWrites } from './segment.ts';

/** The step in bytes by which a segment is zero-filled ahead of its records, counted from `recordsOffset`. */
const zeroStepBytes = 512 * 1024;
/**
 * A segment file is zero-filled ahead of its records, because a sync is faster if the file does not grow. The
 * zero-filled area must have room for this many more batches of the current size. Otherwise nearly every large batch
 * would grow the file.
 */
const batchesAhead = 32;
/**
 * The segment file is extended in advance with zeros, which later batches overwrite, but only while batches are at most
 * this large. For larger batches, writing every byte twice costs more than syncing a new file size.
 */
const zerosBatchMaxBytes = 64 * 1024;

/** The state needed to continue appending to a segment. */
export interface SegmentTail {
  /** The file offset just past the last record. */
  readonly offset: number;
  /** The size of the file. */
  readonly size: number;
  readonly headerCrc: number;
  readonly nextMark: MarkSlot;
  /** The CRC of the last record. `batch` is that record's batch number. */
  readonly crc: number;
  readonly batch: number;
}

/** Maximum size of the batch buffer that is kept for reuse. Larger batches are rare and get a temporary buffer. */
const keptBytes = 4 * 1024 * 1024;

/**
 * A reusable buffer for encoding one batch at a time. It is shared memory, so that the file thread can read it without
 * a copy.
 */
export class BatchBuffer {
  #kept = shared(64 * 1024);

  /** Returns a buffer of at least `bytes` bytes. It is not cleared. */
  take(bytes: number): Buffer {
    if (bytes <= this.#kept.length) return this.#kept;
    const larger = shared(2 ** Math.ceil(Math.log2(bytes)));
    if (larger.length <= keptBytes) this.#kept = larger;
    return larger;
  }
}

function shared(bytes: number): Buffer {
  return Buffer.from(new SharedArrayBuffer(bytes));
}

export class SegmentWriter {
  readonly #file: OpenFile;
  readonly #buffer: BatchBuffer;
  readonly #segmentBytes: number;
  readonly #stepBytes: number;
  readonly #headerCrc: number;
  #offset: number;
  #size: number;
  #nextMark: MarkSlot;
  #crc: number;
  #batch: number;

  /** `segmentBytes` is the expected total size of the segment's records. */
  constructor(
    file: OpenFile,
    tail: SegmentTail,
    { buffer, segmentBytes }: { readonly buffer: BatchBuffer; readonly segmentBytes: number },
  ) {
    this.#file = file;
    this.#buffer = buffer;
    this.#segmentBytes = segmentBytes;
    this.#stepBytes = Math.min(zeroStepBytes, segmentBytes);
    this.#headerCrc = tail.headerCrc;
    this.#offset = tail.offset;
    this.#size = tail.size;
    this.#nextMark = tail.nextMark;
    this.#crc = tail.crc;
    this.#batch = tail.batch;
  }

  /** Total size in bytes of the records in this segment. */
  get bytes(): number {
    return this.#offset - recordsOffset;
  }

  /** The CRC and batch number of the last record, which the next segment's header stores. */
  get last(): { readonly previousCrc: number; readonly previousBatch: number } {
    return { previousCrc: this.#crc, previousBatch: this.#batch };
  }

  /** Encodes the next batch. The result is valid until the next call. */
  layOut(records: readonly LogRecord[]): readonly FileWrite[] {
    let length = 0;
    for (const record of records) length += recordBytes(record);
    const buffer = this.#buffer.take(markBytes + length);
    writeMark(buffer, this.#offset, this.#headerCrc);
    this.#encode(buffer, records);
    const end = this.#offset + length;
    const writes: FileWrite[] = [
      { position: markOffset(this.#nextMark), bytes: buffer.subarray(0, markBytes) },
      { position: this.#offset, bytes: buffer.subarray(markBytes, markBytes + length) },
    ];
    if (end > this.#size) {
      if (length <= zerosBatchMaxBytes) writes.push(...this.#zerosBehind(end, length));
      else this.#size = end;
    }
    this.#offset = end;
    this.#nextMark = otherSlot(this.#nextMark);
    return writes;
  }

  /**
   * Writes a batch that `layOut` encoded, and resolves when it is durable. The call may be repeated after a "disk full"
   * error.
   */
  write(batch: readonly FileWrite[]): Promise<void> {
    return this.#file.write(batch);
  }

  /** Like `write`, but synchronous. If the write may be slow, does nothing and returns false. */
  writeNow(batch: readonly FileWrite[]): boolean {
    return this.#file.writeNow?.(batch) ?? false;
  }

  close(): Promise<void> {
    return this.#file.close();
  }

  #encode(buffer: Buffer, records: readonly LogRecord[]): void {
    this.#batch++;
    assert(this.#batch < 2 ** 48, 'a batch has a number of 48 bits');
    let at = markBytes;
    for (const [i, record] of records.entries()) {
      const place = { previous: this.#crc, batch: this.#batch, endsBatch: i === records.length - 1 };
      this.#crc = writeRecord(buffer, at, record, place);
      at += recordBytes(record);
    }
  }

  /**
   * Returns the writes that extend the file with zeros after the batch's end, to make room for later batches. The file
   * grows in multiples of `#stepBytes`.
   */
  #zerosBehind(end: number, batchBytes: number): readonly FileWrite[] {
    const ahead = Math.min(batchesAhead * batchBytes, this.#segmentBytes);
    const steps = Math.ceil((end + ahead - recordsOffset) / this.#stepBytes);
    this.#size = recordsOffset + steps * this.#stepBytes;
    return zeroWrites(end, this.#size);
  }
}
