/**
 * Decodes HPACK's Huffman code (RFC 7541, appendix B). The code is canonical: symbols sorted by code length and then by
 * value have consecutive codes, so the code lengths alone define it. The decoder walks a tree of 256-entry lookup
 * tables, consuming one byte of input per step.
 */
import { ConnectionError, ErrorCode } from './protocol.ts';

/**
 * The code length in bits for each of the symbols 0 to 255, written 16 per row. The end-of-string symbol, which is not
 * listed, has 30 bits.
 */
// oxfmt-ignore
const codeLengths: readonly number[] = [
  13, 23, 28, 28, 28, 28, 28, 28, 28, 24, 30, 28, 28, 30, 28, 28,
  28, 28, 28, 28, 28, 28, 30, 28, 28, 28, 28, 28, 28, 28, 28, 28,
  6, 10, 10, 12, 13, 6, 8, 11, 10, 10, 8, 11, 8, 6, 6, 6,
  5, 5, 5, 6, 6, 6, 6, 6, 6, 6, 7, 8, 15, 6, 12, 10,
  13, 6, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7,
  7, 7, 7, 7, 7, 7, 7, 7, 8, 7, 8, 13, 19, 13, 14, 6,
  15, 5, 6, 5, 6, 5, 6, 6, 6, 5, 7, 7, 6, 6, 6, 5,
  6, 7, 6, 5, 5, 6, 7, 7, 7, 7, 7, 15, 11, 14, 13, 28,
  20, 22, 20, 20, 22, 22, 22, 23, 22, 23, 23, 23, 23, 23, 24, 23,
  24, 24, 22, 23, 24, 23, 23, 23, 23, 21, 22, 23, 22, 23, 23, 24,
  22, 21, 20, 22, 22, 23, 23, 21, 23, 22, 22, 24, 21, 22, 23, 23,
  21, 21, 22, 21, 23, 22, 23, 23, 20, 22, 22, 22, 23, 22, 22, 23,
  26, 26, 20, 19, 22, 23, 22, 25, 26, 26, 26, 27, 27, 26, 24, 25,
  19, 21, 26, 27, 27, 26, 27, 24, 21, 21, 26, 26, 28, 27, 27, 27,
  20, 24, 20, 21, 22, 21, 21, 23, 22, 22, 25, 25, 24, 24, 26, 23,
  26, 27, 26, 26, 27, 27, 27, 27, 27, 28, 27, 27, 27, 27, 27, 26,
];

const endOfString = 256;
const endOfStringBits = 30;
const invalid = 0;

/**
 * The lookup tables for decoding, stored as consecutive pages of 256 entries. Each entry is one of:
 * - 0: no code starts with these bits.
 * - `bits << 8 | symbol`: a decoded symbol, and the number of bits of its code that this page consumes.
 * - A negative number: the negated index of the page in which to look up the next byte.
 */
const pages = buildPages();

function buildPages(): Int16Array {
  const symbols = [...codeLengths.keys(), endOfString];
  const bitsOf = (symbol: number): number => codeLengths[symbol] ?? endOfStringBits;
  symbols.sort((a, b) => bitsOf(a) - bitsOf(b) || a - b);
  const table: Int16Array[] = [new Int16Array(256)];
  let code = 0;
  let previousBits = 0;
  for (const symbol of symbols) {
    const bits = bitsOf(symbol);
    code = (code << (bits - previousBits)) >>> 0;
    previousBits = bits;
    if (symbol !== endOfString) enter(table, { code, bits, symbol });
    code += 1;
  }
  const flat = new Int16Array(table.length * 256);
  for (const [i, page] of table.entries()) flat.set(page, i * 256);
  return flat;
}

function enter(
  table: Int16Array[],
  entry: { readonly code: number; readonly bits: number; readonly symbol: number },
): void {
  let { bits } = entry;
  let page = table[0];
  while (bits > 8) {
    bits -= 8;
    const index = (entry.code >>> bits) & 0xff;
    if (page?.[index] === invalid) {
      page[index] = -table.length;
      table.push(new Int16Array(256));
    }
    page = table[-(page?.[index] ?? 0)];
  }
  const first = (entry.code << (8 - bits)) & 0xff;
  page?.fill((bits << 8) | entry.symbol, first, first + (1 << (8 - bits)));
}

let scratch = Buffer.allocUnsafeSlow(4096);

/**
 * Decodes the Huffman-coded string in `bytes[start, end)`. Each decoded byte becomes one character (Latin-1).
 * @throws ConnectionError COMPRESSION_ERROR if the input is invalid
 */
export function decodeHuffman(bytes: Uint8Array, start: number, end: number): string {
  // The shortest code has five bits, which gives an upper bound for the decoded length.
  const most = Math.ceil(((end - start) * 8) / 5);
  if (scratch.length < most) scratch = Buffer.allocUnsafeSlow(most);
  let length = 0;
  let page = 0;
  let current = 0;
  let bits = 0;
  /** The number of bits read since the last complete symbol. At the end of the input, these bits are the padding. */
  let unused = 0;
  for (let i = start; i < end; i++) {
    current = (current << 8) | (bytes[i] ?? 0);
    bits += 8;
    unused += 8;
    while (bits >= 8) {
      const entry = pages[(page << 8) | ((current >>> (bits - 8)) & 0xff)] ?? invalid;
      if (entry > 0) {
        scratch[length++] = entry & 0xff;
        bits -= entry >> 8;
        unused = bits;
        page = 0;
      } else if (entry < 0) {
        page = -entry;
        bits -= 8;
      } else {
        throw new ConnectionError(ErrorCode.COMPRESSION_ERROR, 'invalid Huffman code');
      }
    }
  }
  while (bits > 0) {
    const entry = pages[(page << 8) | ((current << (8 - bits)) & 0xff)] ?? invalid;
    if (entry <= 0 || entry >> 8 > bits) break;
    scratch[length++] = entry & 0xff;
    bits -= entry >> 8;
    unused = bits;
    page = 0;
  }
  const mask = (1 << bits) - 1;
  if (unused > 7 || (current & mask) !== mask) {
    throw new ConnectionError(ErrorCode.COMPRESSION_ERROR, 'invalid Huffman padding');
  }
  return scratch.toString('latin1', 0, length);
}
