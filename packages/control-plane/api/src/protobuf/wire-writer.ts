/**
 * Writes the protobuf wire format from the end to the beginning: the length of a message is known once its content is
 * there, and nothing is measured or copied first. So the caller begins with the last field, and writes a value before
 * its tag.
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

  /** Makes room in front, and tells where it begins. The buffer may be another one afterwards. */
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

  /** A whole number; a negative one takes ten bytes, as Go writes it. */
  varint(value: number): void {
    if (value < 0) return this.#negative(value);
    let at = this.#reserve(varintSize(value));
    let rest = value;
    for (; rest >= 0x80; rest = Math.floor(rest / 0x80)) this.#buffer[at++] = (rest % 0x80) + 0x80;
    this.#buffer[at] = rest;
  }

  #negative(value: number): void {
    let at = this.#reserve(10);
    let rest = BigInt.asUintN(64, BigInt(value));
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

  /** Bytes as they are. */
  raw(value: Uint8Array): void {
    const at = this.#reserve(value.length);
    this.#buffer.set(value, at);
  }

  /** A field that is a message: `content` writes it. */
  message(number: number, content: () => void): void {
    this.embedded(content);
    this.tag(number, wireTypes.bytes);
  }

  /** A message with its length, but without a tag. */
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
