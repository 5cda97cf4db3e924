/** Writes a protobuf message as a series of buffers, so that it can be sent while it is written. */
import { assert } from '@flotilla/base';
import { lastingBytes, noBytes } from './bytes.ts';
import { varintLength, writeVarint } from './varint.ts';

/**
 * The next pieces of a message, which must be sent together, or undefined if the slice is used up. Only a piece that has
 * been sent counts toward the clients' budget, so none may wait behind another.
 */
export type Pieces = readonly Uint8Array[] | undefined;

export class PieceWriter {
  readonly #pieceBytes: number;
  #unwrittenBytes: number;
  #buffer = noBytes;
  #at = 0;
  #pieces: Uint8Array[] = [];

  /**
   * @param length the message's length, or Infinity if it is not known
   * @param pieceBytes the size of a piece. A field is never split, so a piece can be smaller or larger.
   */
  constructor(length: number, pieceBytes: number) {
    this.#unwrittenBytes = length;
    this.#pieceBytes = pieceBytes;
  }

  /** True if there are finished pieces to take. */
  get hasPieces(): boolean {
    return this.#pieces.length > 0;
  }

  take(): readonly Uint8Array[] {
    return this.#pieces.splice(0);
  }

  /** Finishes the last piece, after the whole message has been written. */
  end(): void {
    assert(this.#unwrittenBytes === 0, 'a response is shorter than it was measured');
    this.finishPiece();
  }

  bytes(bytes: Uint8Array): void {
    this.#reserve(bytes.length);
    this.#copy(bytes);
  }

  /** Writes the tag and the length of a field, whose content follows. */
  fieldStart(tag: number, length: number): void {
    this.#reserve(1 + varintLength(length));
    this.#start(tag, length);
  }

  /** Writes a field. Content that is longer than `lastingBytes` becomes a piece itself, and must never change. */
  field(tag: number, content: Uint8Array): void {
    if (content.length > lastingBytes) {
      this.fieldStart(tag, content.length);
      this.finishPiece();
      this.#pieces.push(content);
      this.#unwrittenBytes -= content.length;
      return;
    }
    this.#reserve(1 + varintLength(content.length) + content.length);
    this.#start(tag, content.length);
    this.#copy(content);
  }

  #start(tag: number, length: number): void {
    this.#buffer[this.#at] = tag;
    this.#at = writeVarint(this.#buffer, this.#at + 1, length);
  }

  #copy(bytes: Uint8Array): void {
    this.#buffer.set(bytes, this.#at);
    this.#at += bytes.length;
    if (this.#at === this.#buffer.length) this.finishPiece();
  }

  #reserve(length: number): void {
    assert(length <= this.#unwrittenBytes, 'a response is longer than it was measured');
    if (this.#at + length > this.#buffer.length) {
      if (16 * length > this.#pieceBytes) {
        // A large field ends the current piece, so that it does not wait here without counting toward the budget.
        const before = this.#buffer.subarray(0, this.#at);
        this.#buffer = Buffer.allocUnsafe(before.length + length);
        this.#buffer.set(before);
      } else {
        this.finishPiece();
        this.#buffer = Buffer.allocUnsafe(Math.min(this.#unwrittenBytes, this.#pieceBytes));
      }
    }
    this.#unwrittenBytes -= length;
  }

  finishPiece(): void {
    if (this.#at > 0) this.#pieces.push(this.#buffer.subarray(0, this.#at));
    this.#buffer = noBytes;
    this.#at = 0;
  }
}
