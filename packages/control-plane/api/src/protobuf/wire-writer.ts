/** A low-level writer of the protobuf wire format, into a buffer that grows. It knows nothing about schemas. */
import { wireTypes } from './wire-reader.ts';

/** The length from which a native copy is faster than a loop. */
const longCopyBytes = 64;
const varintMaxBytes = 10;
/** The largest length whose prefix is a single byte. */
const shortMaxBytes = 0x7f;
const [quote, backslash] = [0x22, 0x5c];

export class WireWriter {
  #buffer: Buffer;
  #length = 0;

  /** @param room the expected size, or a buffer to write into for as long as it suffices */
  constructor(room: number | Buffer) {
    this.#buffer = typeof room === 'number' ? Buffer.allocUnsafe(room) : room;
  }

  /** Returns the buffer, with room for `size` more bytes. */
  #withRoom(size: number): Buffer {
    if (this.#length + size > this.#buffer.length) this.#grow(size);
    return this.#buffer;
  }

  #grow(size: number): void {
    const larger = Buffer.allocUnsafe(2 * (this.#length + size));
    this.#buffer.copy(larger, 0, 0, this.#length);
    this.#buffer = larger;
  }

  tag(number: number, wireType: number): void {
    const tag = number * 8 + wireType;
    if (tag < 0x80) this.#withRoom(1)[this.#length++] = tag;
    else this.varint(tag);
  }

  /** Writes an integer as a varint. A negative integer takes ten bytes, as in Go. */
  varint(value: number | bigint): void {
    const buffer = this.#withRoom(varintMaxBytes);
    if (typeof value === 'number' && value >= 0) this.#length = putVarint(buffer, this.#length, value);
    else this.#long(BigInt.asUintN(64, BigInt(value)));
  }

  #long(value: bigint): void {
    let rest = value;
    for (; rest >= 0x80n; rest >>= 7n) this.#buffer[this.#length++] = Number(rest & 0x7fn) + 0x80;
    this.#buffer[this.#length++] = Number(rest);
  }

  double(value: number): void {
    this.#length = this.#withRoom(8).writeDoubleLE(value, this.#length);
  }

  text(value: string, encoding: 'utf8' | 'base64' = 'utf8'): void {
    const size = Buffer.byteLength(value, encoding);
    this.varint(size);
    this.#withRoom(size).write(value, this.#length, encoding);
    this.#length += size;
  }

  /**
   * Copies the text of a JSON string, with its length prefix, while it searches for the closing quote.
   * @returns the length of the text, or -1 if nothing was written because the text is long or has an escape
   */
  shortText(json: Buffer, start: number): number {
    const buffer = this.#withRoom(1 + shortMaxBytes);
    const first = this.#length + 1;
    for (let length = 0; length < shortMaxBytes; length++) {
      const byte = json[start + length];
      if (byte === backslash || byte === undefined) break;
      if (byte === quote) {
        buffer[first - 1] = length;
        this.#length = first + length;
        return length;
      }
      buffer[first + length] = byte;
    }
    return -1;
  }

  /** Writes a part of `source` with its length prefix. */
  bytes(source: Buffer, start: number, end: number): void {
    this.varint(end - start);
    this.raw(source, start, end);
  }

  /** Writes a part of `source` without a length prefix. */
  raw(source: Buffer, start: number, end: number): void {
    const buffer = this.#withRoom(end - start);
    const shift = this.#length - start;
    if (end - start >= longCopyBytes) source.copy(buffer, this.#length, start, end);
    else for (let at = start; at < end; at++) buffer[at + shift] = source[at] ?? 0;
    this.#length += end - start;
  }

  /** Starts an embedded message after its tag. Returns the offset of its content, for `close`. */
  open(): number {
    this.#withRoom(1);
    return ++this.#length;
  }

  /** Starts a field that holds a message. Returns the offset of its content, for `close`. */
  openField(number: number): number {
    this.tag(number, wireTypes.bytes);
    return this.open();
  }

  /** Ends the message that was opened last. Its content moves if its length needs more than the one reserved byte. */
  close(start: number): void {
    const size = this.#length - start;
    if (size <= shortMaxBytes) return void (this.#buffer[start - 1] = size);
    const extra = varintSize(size) - 1;
    this.#withRoom(extra).copyWithin(start + extra, start, this.#length);
    this.#length += extra;
    putVarint(this.#buffer, start - 1, size);
  }

  finish(): Buffer {
    return this.#buffer.subarray(0, this.#length);
  }
}

/** Writes a natural number at an offset, and returns the offset after it. */
function putVarint(buffer: Buffer, start: number, value: number): number {
  let at = start;
  let rest = value;
  for (; rest >= 0x80; rest = Math.floor(rest / 0x80)) buffer[at++] = (rest % 0x80) + 0x80;
  buffer[at] = rest;
  return at + 1;
}

function varintSize(value: number): number {
  let size = 1;
  for (let rest = value; rest >= 0x80; rest = Math.floor(rest / 0x80)) size++;
  return size;
}
