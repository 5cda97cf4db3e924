/**
 * Encodes and decodes a snapshot of the state as a byte stream, which is sent to a member that is too far behind.
 *
 *   "FLOTSNAP"  u8 format version   u64 cluster ID   the head row's stored value, with its checksum
 *   then for each row: u32 length of key, u32 length of value, key, stored value with its checksum
 *
 * The head row gives the number of rows and their totals, so the stream needs no end marker. The sender's member ID is
 * not included, because the receiver writes its own.
 */
import { OperatingError, assert } from '@flotilla/base';
import { readUint32, writeUint32 } from '../encoding/bytes.ts';
import { RowLedger } from './row-ledger.ts';
import { type Head, decodeHead, encodeHead, headBytes, headKey, openRow, sealRow } from './format/rows.ts';
import type { Row, RowChange, StateSnapshot } from './database/state-database.ts';

const magic = Buffer.from('FLOTSNAP');
const streamVersion = 1;
const preludeBytes = magic.length + 1 + 8 + headBytes + 4;
const rowHeaderBytes = 8;
const chunkBytes = 256 * 1024;
/**
 * The maximum size of a row in a snapshot, in bytes. It is far above any valid row: by default a value has at most 1.5
 * MiB, and a row that holds a page of history exceeds its target size by at most one value.
 */
const rowBytesMax = 256 * 1024 * 1024;

export function snapshotBytes({ rowCount, rowBytes }: Head): number {
  return preludeBytes + rowCount * rowHeaderBytes + rowBytes;
}

export async function* streamSnapshot(
  snapshot: Pick<StateSnapshot, 'rows'>,
  { head, clusterId }: { readonly head: Head; readonly clusterId: bigint },
): AsyncGenerator<Uint8Array, void> {
  const prelude = Buffer.alloc(preludeBytes);
  magic.copy(prelude);
  prelude[magic.length] = streamVersion;
  prelude.writeBigUInt64BE(clusterId, magic.length + 1);
  prelude.set(sealRow(headKey, encodeHead(head)).value, magic.length + 9);

  let parts: Uint8Array[] = [prelude];
  let size = prelude.length;
  for await (const { key, value } of snapshot.rows()) {
    // Only the two metadata rows have one-byte keys. Skip them: `head` was already sent in the prelude, and the
    // receiver writes its own format version.
    if (key.length === 1) continue;
    const header = new Uint8Array(rowHeaderBytes);
    writeUint32(header, 0, key.length);
    writeUint32(header, 4, value.length);
    parts.push(header, key, value);
    size += rowHeaderBytes + key.length + value.length;
    if (size < chunkBytes) continue;
    yield Buffer.concat(parts);
    parts = [];
    size = 0;
  }
  if (size > 0) yield Buffer.concat(parts);
}

export interface SnapshotReaderOptions {
  /** The ID of the cluster that the snapshot must come from. Default: any cluster. */
  readonly clusterId?: bigint;
  /** If true, any bytes after the end of the snapshot are ignored. */
  readonly isPadded?: boolean;
}

/** Parses a snapshot stream chunk by chunk, and verifies the checksum of every row. */
export class SnapshotReader {
  readonly #options: SnapshotReaderOptions;
  readonly #ledger = new RowLedger();
  #rest: Uint8Array = new Uint8Array(0);
  #head: Head | undefined;
  /** The number of bytes of the stream that have been consumed, up to the end of the last complete row. */
  #takenBytes = 0;

  constructor(options: SnapshotReaderOptions) {
    this.#options = options;
  }

  /** The snapshot's head, which is known once `read` has returned a row. */
  get head(): Head {
    assert(this.#head !== undefined, 'the prelude has been read');
    return this.#head;
  }

  /**
   * Consumes the next chunk and returns the rows that it completes.
   * @throws OperatingError `SNAPSHOT_DAMAGED` or `STATE_DAMAGED` if the stream is corrupt
   */
  read(chunk: Uint8Array): RowChange[] {
    let bytes: Uint8Array = this.#rest.length > 0 ? Buffer.concat([this.#rest, chunk]) : chunk;
    if (!this.#head) {
      if (bytes.length < preludeBytes) return this.#keep(bytes, []);
      this.#head = this.#readPrelude(bytes);
      bytes = bytes.subarray(preludeBytes);
      this.#takenBytes = preludeBytes;
    }
    if (this.#options.isPadded === true) bytes = bytes.subarray(0, snapshotBytes(this.#head) - this.#takenBytes);
    const rows: Row[] = [];
    let at = 0;
    while (bytes.length - at >= rowHeaderBytes) {
      const keyLength = readUint32(bytes, at);
      const end = at + rowHeaderBytes + keyLength + readUint32(bytes, at + 4);
      if (end - at > rowBytesMax) throw snapshotDamaged('a row exceeds the maximum size');
      if (end > bytes.length) break;
      const key = bytes.subarray(at + rowHeaderBytes, at + rowHeaderBytes + keyLength);
      rows.push({ key, value: bytes.subarray(at + rowHeaderBytes + keyLength, end) });
      at = end;
    }
    for (const { key, value } of rows) {
      const { checksum } = openRow(key, value);
      this.#ledger.enter(key, { checksum, bytes: key.length + value.length });
    }
    this.#takenBytes += at;
    return this.#keep(bytes.subarray(at), rows);
  }

  /**
   * Checks that the whole snapshot has been read, and returns its `Head`, which has the log position and revisions of
   * the stored state.
   * @throws OperatingError `SNAPSHOT_DAMAGED` if the stream is incomplete
   */
  finish(): Head {
    const head = this.#head;
    if (!head || this.#rest.length > 0 || !this.#ledger.matches(head)) {
      throw snapshotDamaged('it is incomplete');
    }
    return head;
  }

  #keep(rest: Uint8Array, rows: RowChange[]): RowChange[] {
    this.#rest = rest;
    return rows;
  }

  #readPrelude(bytes: Uint8Array): Head {
    const prelude = Buffer.from(bytes.subarray(0, preludeBytes));
    if (!prelude.subarray(0, magic.length).equals(magic)) throw snapshotDamaged('it is not a snapshot');
    if (prelude[magic.length] !== streamVersion) throw snapshotDamaged('its format is not supported by this version');
    const clusterId = prelude.readBigUInt64BE(magic.length + 1);
    if (this.#options.clusterId !== undefined && clusterId !== this.#options.clusterId) {
      throw snapshotDamaged('it belongs to another cluster');
    }
    return decodeHead(openRow(headKey, prelude.subarray(magic.length + 9)).content);
  }
}

export function snapshotDamaged(reason: string, cause?: unknown): OperatingError {
  return new OperatingError('SNAPSHOT_DAMAGED', `the received snapshot was rejected: ${reason}. Send it again`, {
    cause,
  });
}
