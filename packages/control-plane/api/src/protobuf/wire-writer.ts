/**
 * A low-level writer of the protobuf wire format that fills its buffer backwards. A message's length prefix can then be
 * written after its content, with no separate pass to measure or copy it. Callers must therefore write the last field
 * first, and each value before its tag.
 */
import { wireTypes } from './wire-reader.ts';

const firstBytes = 1024;

export class WireWriter {
  #buffer = Buffer.allocUnsafe(firstBytes);
  #start = firstBytes;

  /** Bytes written so far. */
  get length(): number {
    return this.#buffer.length - this.#start;
  }

  /**
   * Reserves `size` bytes in front of the written data and returns their offset. This may replace `#buffer` with a
   * larger one.
   */
  #reserve(size: number): number {
    if (size > this.#start) {
      const larger = Buffer.allocUnsafe(2 * (this.#buffer.length + size));
      const start = larger.length - this.length;
      this.#buffer.copy(larger, start, this.#start);
      this.#buffer = larger;
      this.#start = start;
    }
    this.#start -= size;
    return this.#start;
  }

  tag(number: number, wireType: number): void {
    this.varint(number * 8 + wireType);
  }

  /** Writes an integer as a varint. A negative integer takes ten bytes, as in Go. */
  varint(value: number | bigint): void {
    if (typeof value === 'bigint' || value < 0) return this.#long(value);
    let at = this.#reserve(varintSize(value));
    let rest = value;
    for (; rest >= 0x80; rest = Math.floor(rest / 0x80)) this.#buffer[at++] = (rest % 0x80) + 0x80;
    this.#buffer[at] = rest;
  }

  #long(value: number | bigint): void {
    let rest = BigInt.asUintN(64, BigInt(value));
    let at = this.#reserve(Math.ceil(rest.toString(2).length / 7));
    for (; rest >= 0x80n; rest >>= 7n) this.#buffer[at++] = Number(rest & 0x7fn) + 0x80;
    this.#buffer[at] = Number(rest);
  }

  double(value: number): void {
    const at = this.#reserve(8);
    this.#buffer.writeDoubleLE(value, at);
  }

  text(value: string, encoding: 'utf8' | 'base64' = 'utf8'): void {
    const size = Buffer.byteLength(value, encoding);
    const at = this.#reserve(size);
    this.#buffer.write(value, at, encoding);
    this.varint(size);
  }

  /** Writes bytes without a length prefix or a tag. */
  raw(value: Uint8Array): void {
    const at = this.#reserve(value.length);
    this.#buffer.set(value, at);
  }

  /** Writes a message field with its tag and length. The callback `content` writes the fields of the message. */
  message(number: number, content: () => void): void {
    this.embedded(content);
    this.tag(number, wireTypes.bytes);
  }

  /** Writes a message with its length prefix but without a tag. */
  embedded(content: () => void): void {
    const before = this.length;
    content();
    this.varint(this.length - before);
  }

  finish(): Buffer {
    return this.#buffer.subarray(this.#start);
  }
}

function varintSize(value: number): number {
  let size = 1;
  for (let rest = value; rest >= 0x80; rest = Math.floor(rest / 0x80)) size++;
  return size;
}
