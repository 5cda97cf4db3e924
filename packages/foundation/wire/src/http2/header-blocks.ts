/**
 * Decodes header blocks and caches the last few results. A client that repeats a call sends identical bytes, and these
 * decode to the same headers as long as the HPACK dynamic table has not changed. A block that modifies the table is not
 * cached.
 */
import { type HeaderList, HpackDecoder } from './hpack-decoder.ts';

/** A decoded header block. The code that parses request headers can cache its result in `reading`. */
export interface HeaderBlock<Reading> extends HeaderList {
  reading: Reading | undefined;
}

interface Remembered<Reading> {
  readonly bytes: Uint8Array;
  readonly version: number;
  readonly block: HeaderBlock<Reading>;
}

const maxRemembered = 8;
const maxRememberedBytes = 512;

export class HeaderBlocks<Reading> {
  readonly #decoder: HpackDecoder;
  readonly #remembered: Remembered<Reading>[] = [];
  #oldest = 0;

  constructor(maxListBytes: number) {
    this.#decoder = new HpackDecoder(maxListBytes);
  }

  /**
   * Decodes the header block in `bytes[start, end)`, or returns the cached result for identical bytes.
   * @throws ConnectionError COMPRESSION_ERROR if the block is not valid HPACK
   */
  read(bytes: Buffer, start: number, end: number): HeaderBlock<Reading> {
    const { version } = this.#decoder;
    for (const known of this.#remembered) {
      if (known.version === version && isSame(known.bytes, bytes, start, end)) return known.block;
    }
    const block: HeaderBlock<Reading> = { ...this.#decoder.decode(bytes, start, end), reading: undefined };
    if (version === this.#decoder.version && end - start <= maxRememberedBytes) {
      this.#remembered[this.#oldest] = { bytes: Uint8Array.prototype.slice.call(bytes, start, end), version, block };
      this.#oldest = (this.#oldest + 1) % maxRemembered;
    }
    return block;
  }
}

function isSame(known: Uint8Array, bytes: Uint8Array, start: number, end: number): boolean {
  const { length } = known;
  if (length !== end - start) return false;
  for (let i = 0; i < length; i++) if (known[i] !== bytes[start + i]) return false;
  return true;
}
