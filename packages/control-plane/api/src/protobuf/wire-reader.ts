/**
 * A low-level reader of the protobuf wire format. It reads numbers, strings and message boundaries, and knows nothing
 * about schemas. Each byte is read once, without copying. The reader also limits the number of fields, because a
 * decoded field can take far more memory than its encoding.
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
  /** The wire type of the field that `next` returned last. */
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

  /** Consumes `bytes` and returns true if they come next in the input. Otherwise returns false. */
  startsWith(bytes: Uint8Array): boolean {
    const end = this.#at + bytes.length;
    if (!this.#buffer.subarray(this.#at, end).equals(bytes)) return false;
    this.#at = end;
    return true;
  }

  /**
   * Reads the next tag and returns its field number, or 0 if the position has reached `end`. The caller must then read
   * or skip the value.
   */
  next(end: number): number {
    if (this.#at === end) return 0;
    this.#count();
    const tag = this.varint();
    this.wireType = tag % 8;
    const number = Math.floor(tag / 8);
    if (number > 0 && this.#at < end) return number;
    throw new WireFormatError(`invalid tag at byte ${this.#at}`);
  }

  /** Returns true if a packed list has another number before the offset `end`. */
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

  /**
   * Reads a varint as a signed 64-bit integer.
   * @throws WireFormatError if the varint is malformed or its magnitude is 2^53 or more.
   */
  varint(): number {
    const value = this.int64();
    if (typeof value === 'number') return value;
    throw new WireFormatError(`the number before byte ${this.#at} is too large`);
  }

  /** Like `varint`, but returns a bigint if the magnitude is 2^53 or more. */
  int64(): number | bigint {
    const first = this.#buffer[this.#at];
    if (first === undefined || first >= 0x80) return this.#longInt64();
    this.#at++;
    return first;
  }

  #longInt64(): number | bigint {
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

  /**
   * Combines the two parts of a varint into a signed integer.
   * @param high the bits above the lowest 28, which are in `low`.
   */
  #signed(low: number, high: number): number | bigint {
    const upper = high % 2 ** 36;
    const value = (upper < 2 ** 35 ? upper : upper - 2 ** 36) * 2 ** 28 + low;
    return Number.isSafeInteger(value) ? value : BigInt.asIntN(64, (BigInt(upper) << 28n) + BigInt(low));
  }

  double(): number {
    const start = this.#at;
    this.#advance(8);
    return this.#buffer.readDoubleLE(start);
  }

  /** Reads a length prefix and returns the end offset of the message, string or packed list that follows. */
  end(): number {
    const length = this.varint();
    const end = this.#at + length;
    if (length >= 0 && end <= this.#buffer.length) return end;
    throw new WireFormatError(`unexpected end at byte ${this.#at}`);
  }

  text(encoding: 'utf8' | 'base64' = 'utf8'): string {
    const end = this.end();
    const text = end === this.#at ? '' : this.#buffer.toString(encoding, this.#at, end);
    this.#at = end;
    return text;
  }

  bytes(): Buffer {
    const end = this.end();
    const bytes = this.#buffer.subarray(this.#at, end);
    this.#at = end;
    return bytes;
  }

  /**
   * Skips the value of the current field, whatever its wire type. This is used for unknown fields, such as those of a
   * newer API version.
   */
  skip(): void {
    switch (this.wireType) {
      case wireTypes.varint:
        this.int64();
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
