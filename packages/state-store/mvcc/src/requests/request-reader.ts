/**
 * Reads the fields of a protobuf message in the encoding that clients normally send. Anything else (a field out of
 * order, a number beyond the safe integers, a length past the end) sets `isOdd`. The caller must then discard
 * everything that it has read. The reader always terminates.
 */
export class RequestReader {
  isOdd = false;
  readonly #bytes: Uint8Array;
  #at = 0;

  constructor(bytes: Uint8Array) {
    this.#bytes = bytes;
  }

  /**
   * Reads the next field's tag, which must be greater than `previous`. Returns 0 at the end of the message, or once the
   * reader has met an unsupported encoding (`isOdd`).
   */
  tag(previous: number, end: number): number {
    if (this.isOdd || this.#at >= end) return 0;
    const tag = this.#bytes[this.#at++] as number;
    // A tag of 128 or more takes several bytes, and no field of the supported requests has such a tag.
    if (tag <= previous || tag >= 128) return this.#odd();
    return tag;
  }

  /**
   * Reads a varint of up to seven bytes, which is a number below 2^49. A longer varint sets `isOdd`, which marks the
   * message's encoding as unsupported.
   */
  number(end: number): number {
    let value = 0;
    let factor = 1;
    while (this.#at < end && factor < 2 ** 49) {
      const byte = this.#bytes[this.#at++] as number;
      value += (byte & 127) * factor;
      if (byte < 128) return value;
      factor *= 128;
    }
    return this.#odd();
  }

  flag(end: number): boolean {
    const value = this.number(end);
    if (value > 1) this.#odd();
    return value === 1;
  }

  /** Reads a varint as a signed 64-bit integer. */
  id(end: number): bigint {
    let value = 0n;
    for (let shift = 0n; this.#at < end && shift < 70n; shift += 7n) {
      const byte = this.#bytes[this.#at++] as number;
      value |= BigInt(byte & 127) << shift;
      if (byte < 128) return BigInt.asIntN(64, value);
    }
    this.#odd();
    return 0n;
  }

  /** Reads a field's length prefix and returns the offset at which the field ends. The result never exceeds `end`. */
  fieldEnd(end: number): number {
    const length = this.number(end);
    if (this.#at + length > end) this.#odd();
    return this.isOdd ? end : this.#at + length;
  }

  /** Reads a length-delimited field and returns its content as a view. */
  bytesField(end: number): Uint8Array {
    return this.rest(this.fieldEnd(end));
  }

  /** Returns a view of the remaining bytes up to `end`. */
  rest(end: number): Uint8Array {
    const start = this.#at;
    this.#at = end;
    return new Uint8Array(this.#bytes.buffer, this.#bytes.byteOffset + start, end - start);
  }

  #odd(): number {
    this.isOdd = true;
    return 0;
  }
}
