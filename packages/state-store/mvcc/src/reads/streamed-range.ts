/** Encodes the chunks of a `RangeStream` from the stored bytes of the versions. */
import { Encoded } from '@flotilla/wire';
import { withHeader } from '../encoding/framing.ts';
import { PieceWriter } from '../encoding/piece-writer.ts';
import { varintLength, writeVarint } from '../encoding/varint.ts';
import type { KeyId } from '../mvcc/key-table.ts';
import type { Pin } from '../mvcc/pins.ts';
import { endlessSlice } from '../mvcc/slice.ts';
import type { RangeRead } from '../mvcc/view.ts';
import { encodeTotals, rangeTags } from './answer-encoding.ts';
import { type Totals, readKeys } from './range.ts';
import { type PinnedRead, encodeVersion } from './reading.ts';

const rangeResponseTag = 0x0a;
const pieceBytes = 16 * 1024;

export class StreamedRange implements PinnedRead {
  readonly slice = endlessSlice();
  readonly pin: Pin;
  /** Yields undefined when the slice is used up. */
  readonly keys: Generator<KeyId | undefined, Totals>;
  /** The size of the chunk that is being filled. */
  chunk = { keys: 0, bytes: 0 };
  readonly #read: RangeRead;
  readonly #out = new PieceWriter(Infinity, pieceBytes);

  constructor(pin: Pin, read: RangeRead) {
    this.pin = pin;
    this.#read = read;
    this.keys = readKeys(read, this.slice);
  }

  /** Adds a key's version to the chunk. */
  add(id: KeyId): void {
    const content = encodeVersion(this.#read, id, this.slice);
    this.#out.field(rangeTags.kvs, content);
    this.chunk.keys++;
    this.chunk.bytes += content.length;
  }

  /**
   * Returns the chunk as a `RangeStreamResponse`, and begins the next one.
   * @param last the encoded header and the totals, which only the last chunk has
   */
  take(last?: { readonly header: Uint8Array; readonly totals: Totals }): Encoded {
    this.#out.finishPiece();
    this.chunk = { keys: 0, bytes: 0 };
    const pairs = this.#out.take();
    const parts = last ? [withHeader(last.header, undefined), ...pairs, encodeTotals(last.totals)] : pairs;
    const { length } = new Encoded(...parts);
    const start = Buffer.allocUnsafe(1 + varintLength(length));
    start[0] = rangeResponseTag;
    writeVarint(start, 1, length);
    return new Encoded(start, ...parts);
  }
}
