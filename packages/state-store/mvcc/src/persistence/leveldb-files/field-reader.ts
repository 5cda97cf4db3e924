/**
 * Reads the varints and byte strings that LevelDB's manifests, blocks and footers consist of. Malformed input, such as
 * a truncated field or a number beyond the safe integers, sets `isOdd`. The caller must then discard everything that it
 * has read. The reader always terminates.
 */
import { noBytes } from '../../encoding/bytes.ts';

export class FieldReader {
  isOdd = false;
  readonly #bytes: Uint8Array;
  #at = 0;

  constructor(bytes: Uint8Array) {
    this.#bytes = bytes;
  }

  get isAtEnd(): boolean {
    return this.isOdd || this.#at === this.#bytes.length;
  }

  number(): number {
    let value = 0;
    for (let factor = 1; value <= Number.MAX_SAFE_INTEGER; factor *= 128) {
      const byte = this.#bytes[this.#at++];
      if (byte === undefined) break;
      value += (byte & 127) * factor;
      if (byte < 128 && value <= Number.MAX_SAFE_INTEGER) return value;
    }
    this.isOdd = true;
    return 0;
  }

  take(length: number): Uint8Array {
    const start = this.#at;
    if (this.isOdd || start + length > this.#bytes.length) {
      this.isOdd = true;
      return noBytes;
    }
    this.#at = start + length;
    return this.#bytes.subarray(start, this.#at);
  }

  /** Reads a length-prefixed byte string. */
  text(): Uint8Array {
    return this.take(this.number());
  }
}
