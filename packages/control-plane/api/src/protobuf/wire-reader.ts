/**
 * Reads the protobuf wire format: numbers, texts and the bounds of messages, nothing about what they mean. It reads each byte once, in
 * place, and counts the fields, each of which may cost many times its bytes once it is decoded.
 */

/** Thrown for malformed or oversized messages. */
export class WireFormatError extends Error {
  override readonly name = 'WireFormatError';
}

/**
 * Maximum number of fields in one body, including list items and map entries. No object that fits in the store has
 * more.
 */
export const protobufMaxFields = 250_000;

export const wireTypes = { varint: 0, fixed64: 1, bytes: 2, fixed32: 5 } as const;

export class WireReader {
  /** How the value of the field that `next` found is written. */
  wireType = 0;
  readonly #buffer: Buffer;
  #at = 0;
  #fieldsLeft = protobufMaxFields;

  constructor(bytes: Uint8Array) {
    this.#buffer = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  }

  get size(): number {
    return this.#buffer.length;
  }

  /** Reads `bytes`, if they come next. */
  startsWith(bytes: Uint8Array): boolean {
    const end = this.#at + bytes.length;
    if (!this.#buffer.subarray(this.#at, end).equals(bytes)) return false;
    this.#at = end;
    return true;
  }

  /** The number of the next field before `end`; 0 when there is none. The caller then reads or skips its value. */
  next(end: number): number {
    if (this.#at === end) return 0;
    this.#count();
    const tag = this.varint();
    this.wireType = tag % 8;
    const number = Math.floor(tag / 8);
    if (number > 0 && this.#at < end) return number;
    throw new WireFormatError(`invalid tag at byte ${this.#at}`);
  }

  /** Whether a packed list has another number before `end`. */
  nextPacked(end: number): boolean {
    if (this.#at >= end) return false;
    this.#count();
    return true;
  }

  #count(): void {
    if (--this.#fieldsLeft < 0) throw new WireFormatError(`more than ${protobufMaxFields} fields`);
  }

  expect(wireType: number): void {
    if (this.wireType !== wireType) throw new WireFormatError(`wire type ${this.wireType} at byte ${this.#at}`);
  }

  /** A signed 64-bit number; beyond 2^53 it is refused. */
  varint(): number {
    let low = 0;
    let high = 0;
    for (let shift = 0; shift < 70; shift += 7) {
      const byte = this.#buffer[this.#at++];
      if (byte === undefined) break;
      if (shift < 28) low += (byte & 0x7f) * 2 ** shift;
      else high += (byte & 0x7f) * 2 ** (shift - 28);
      if (byte < 0x80) return this.#signed(low, high);
    }
    throw new WireFormatError(`invalid varint at byte ${this.#at}`);
  }

  /** @param high what is above the lowest 28 bits. */
  #signed(low: number, high: number): number {
    const upper = high % 2 ** 36;
    const value = (upper < 2 ** 35 ? upper : upper - 2 ** 36) * 2 ** 28 + low;
    if (Number.isSafeInteger(value)) return value;
    throw new WireFormatError(`the number before byte ${this.#at} is too large`);
  }

  double(): number {
    const start = this.#at;
    this.#advance(8);
    return this.#buffer.readDoubleLE(start);
  }

  /** Returns the end of the message, text or packed list that begins here. */
  end(): number {
    const length = this.varint();
    const end = this.#at + length;
    if (length >= 0 && end <= this.#buffer.length) return end;
    throw new WireFormatError(`unexpected end at byte ${this.#at}`);
  }

  text(encoding: 'utf8' | 'base64' = 'utf8'): string {
    const end = this.end();
    const text = this.#buffer.toString(encoding, this.#at, end);
    this.#at = end;
    return text;
  }

  bytes(): Buffer {
    const end = this.end();
    const bytes = this.#buffer.subarray(this.#at, end);
    this.#at = end;
    return bytes;
  }

  /** Passes over a value of any type: that of a field of a later version. */
  skip(): void {
    switch (this.wireType) {
      case wireTypes.varint:
        this.varint();
        return;
      case wireTypes.bytes:
        this.#at = this.end();
        return;
      case wireTypes.fixed64:
        return this.#advance(8);
      case wireTypes.fixed32:
        return this.#advance(4);
      default:
        throw new WireFormatError(`wire type ${this.wireType} at byte ${this.#at}`);
    }
  }

  #advance(length: number): void {
    this.#at += length;
    if (this.#at > this.#buffer.length) throw new WireFormatError(`unexpected end at byte ${this.#at - length}`);
  }
}
