/** A low-level writer of the protobuf wire format, into a buffer that grows. It knows nothing about schemas. */
import { wireTypes } from './wire-reader.ts';

/** The length from which a native copy is faster than a loop. */
const longCopyBytes = 64;
const varintMaxBytes = 10;

export class WireWriter {
  #buffer: Buffer;
  #length = 0;

  constructor(expectedBytes: number) {
    this.#buffer = Buffer.allocUnsafe(expectedBytes);
  }

  /** Returns the buffer, with room for `size` more bytes. */
  #withRoom(size: number): Buffer {
    if (this.#length + size > this.#buffer.length) {
      const larger = Buffer.allocUnsafe(2 * (this.#length + size));
      this.#buffer.copy(larger, 0, 0, this.#length);
      this.#buffer = larger;
    }
    return this.#buffer;
  }

  tag(number: number, wireType: number): void {
    this.varint(number * 8 + wireType);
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
    this.varint(0);
    return this.#length;
  }

  /** Starts a field that holds a message. Returns the offset of its content, for `close`. */
  openField(number: number): number {
    this.tag(number, wireTypes.bytes);
    return this.open();
  }

  /** Ends the message that was opened last. Its content moves if its length needs more than the one reserved byte. */
  close(start: number): void {
    const size = this.#length - start;
    if (size >= 0x80) {
      const extra = varintSize(size) - 1;
      this.#withRoom(extra).copyWithin(start + extra, start, this.#length);
      this.#length += extra;
    }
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
