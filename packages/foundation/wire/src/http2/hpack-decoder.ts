/**
 * Decodes HPACK header blocks (RFC 7541). Each connection has one decoder. Every block must be decoded, in the order in
 * which it was sent, even if its stream is refused.
 *
 * Invariants: the total size of the dynamic table's entries never exceeds its capacity, and the capacity never exceeds
 * the announced maximum. `version` changes whenever the table does, so identical bytes decode to the same headers as
 * long as `version` is unchanged.
 */
import { decodeHuffman } from './huffman.ts';
import { ConnectionError, ErrorCode } from './protocol.ts';
import { type HeaderField, fieldOverheadBytes, staticTable } from './static-table.ts';

/** The maximum size of the dynamic table. This is HPACK's default, and Flotilla never announces a different size. */
const maxTableBytes = 4096;

export interface HeaderList {
  readonly fields: readonly HeaderField[];
  /** The size of the header list in bytes, calculated as for SETTINGS_MAX_HEADER_LIST_SIZE. */
  readonly listBytes: number;
  /** True if the header list exceeded the size limit. The fields beyond the limit were dropped. */
  readonly tooLarge: boolean;
}

export class HpackDecoder {
  /** A counter that increases whenever the dynamic table changes. */
  version = 0;
  readonly #maxListBytes: number;
  /** The entries of the dynamic table, oldest first. */
  readonly #table: HeaderField[] = [];
  #tableBytes = 0;
  #capacityBytes = maxTableBytes;
  #bytes: Buffer = Buffer.alloc(0);
  #at = 0;
  #end = 0;

  /** @param maxListBytes the maximum size of a header list, calculated as for SETTINGS_MAX_HEADER_LIST_SIZE */
  constructor(maxListBytes: number) {
    this.#maxListBytes = maxListBytes;
  }

  /**
   * Decodes the header block in `bytes[start, end)`.
   * @throws ConnectionError COMPRESSION_ERROR if the block is invalid. The connection must then be closed.
   */
  decode(bytes: Buffer, start: number, end: number): HeaderList {
    this.#bytes = bytes;
    this.#at = start;
    this.#end = end;
    const fields: HeaderField[] = [];
    let listBytes = 0;
    let begun = false;
    while (this.#at < end) {
      const first = bytes[this.#at] ?? 0;
      if ((first & 0xe0) === 0x20) {
        if (begun) throw broken('dynamic table size update after a header field');
        this.#resize(this.#integer(5));
        continue;
      }
      begun = true;
      const field = first >= 0x80 ? this.#entry(this.#integer(7)) : this.#literal(first);
      listBytes += sizeOf(field);
      if (listBytes <= this.#maxListBytes) fields.push(field);
    }
    return { fields, listBytes, tooLarge: listBytes > this.#maxListBytes };
  }

  #literal(first: number): HeaderField {
    const indexed = (first & 0x40) !== 0;
    const nameIndex = this.#integer(indexed ? 6 : 4);
    const known = nameIndex === 0 ? undefined : this.#entry(nameIndex);
    const name = known?.name ?? this.#string();
    const value = this.#string();
    const sound = (known?.sound ?? isSoundName(name)) && isSoundValue(value);
    const field = { name, value, sound };
    if (indexed) this.#add(field);
    return field;
  }

  #entry(index: number): HeaderField {
    const field =
      index <= staticTable.length
        ? staticTable[index - 1]
        : this.#table[this.#table.length - (index - staticTable.length)];
    if (!field) throw broken(`invalid index ${index}`);
    return field;
  }

  #add(field: HeaderField): void {
    this.version++;
    const size = sizeOf(field);
    this.#evict(this.#capacityBytes - size);
    if (size > this.#capacityBytes) return;
    this.#table.push(field);
    this.#tableBytes += size;
  }

  #resize(capacityBytes: number): void {
    if (capacityBytes > maxTableBytes) throw broken('dynamic table size too large');
    this.version++;
    this.#capacityBytes = capacityBytes;
    this.#evict(capacityBytes);
  }

  #evict(downToBytes: number): void {
    while (this.#tableBytes > downToBytes) {
      const oldest = this.#table.shift();
      if (!oldest) return;
      this.#tableBytes -= sizeOf(oldest);
    }
  }

  /** Reads an HPACK integer that starts in the low `prefixBits` bits of the current byte. */
  #integer(prefixBits: number): number {
    const mask = (1 << prefixBits) - 1;
    let value = (this.#bytes[this.#at++] ?? 0) & mask;
    if (value < mask) return value;
    for (let shift = 0; shift <= 21; shift += 7) {
      if (this.#at >= this.#end) throw broken('truncated integer');
      const byte = this.#bytes[this.#at++] ?? 0;
      value += (byte & 0x7f) << shift;
      if (byte < 0x80) return value;
    }
    throw broken('integer overflow');
  }

  #string(): string {
    if (this.#at >= this.#end) throw broken('missing string');
    const coded = (this.#bytes[this.#at] ?? 0) >= 0x80;
    const length = this.#integer(7);
    const start = this.#at;
    const end = start + length;
    if (end > this.#end) throw broken('truncated string');
    this.#at = end;
    return coded ? decodeHuffman(this.#bytes, start, end) : this.#bytes.toString('latin1', start, end);
  }
}

function sizeOf({ name, value }: HeaderField): number {
  return name.length + value.length + fieldOverheadBytes;
}

function isSoundName(name: string): boolean {
  return /^:?[!#$%&'*+\-.^_`|~0-9a-z]+$/.test(name);
}

function isSoundValue(value: string): boolean {
  return !/[\0\r\n]/.test(value);
}

function broken(what: string): ConnectionError {
  return new ConnectionError(ErrorCode.COMPRESSION_ERROR, `header compression: ${what}`);
}
