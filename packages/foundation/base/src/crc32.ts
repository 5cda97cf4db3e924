/**
 * Computes CRC-32 with the polynomial that zlib and Ethernet use. Flotilla uses this checksum for everything that it
 * writes to disk, so it is on the path of every write. Node's zlib processes about 6 GB/s, but the overhead of one call
 * equals the time that the table-based code here (eight bytes per step) needs for 200 bytes. Both give the same result,
 * so the input length decides which is used.
 */
import * as zlib from 'node:zlib';

const polynomial = 0xedb88320;
const tables = makeTables();
/** Node's native CRC-32 function, which is undefined before Node 20.15. */
const native: typeof zlib.crc32 | undefined = zlib.crc32;
const nativeFromBytes = 200;

function makeTables(): Uint32Array {
  const table = new Uint32Array(8 * 256);
  for (let byte = 0; byte < 256; byte++) {
    let crc = byte;
    for (let bit = 0; bit < 8; bit++) crc = crc & 1 ? (crc >>> 1) ^ polynomial : crc >>> 1;
    table[byte] = crc >>> 0;
  }
  for (let slice = 1; slice < 8; slice++) {
    for (let byte = 0; byte < 256; byte++) {
      const previous = table[(slice - 1) * 256 + byte] ?? 0;
      table[slice * 256 + byte] = ((previous >>> 8) ^ (table[previous & 0xff] ?? 0)) >>> 0;
    }
  }
  return table;
}

/**
 * Returns the CRC-32 checksum of `bytes`. To checksum data in pieces, pass the checksum of the preceding bytes as
 * `previous`.
 */
export function crc32(bytes: Uint8Array, previous = 0): number {
  return native && bytes.length >= nativeFromBytes ? native(bytes, previous) : crc32FromTables(bytes, previous);
}

/** Computes the same checksum as `crc32`, but in JavaScript with lookup tables instead of zlib. */
export function crc32FromTables(bytes: Uint8Array, previous = 0): number {
  const t = tables;
  let crc = ~previous;
  let i = 0;
  for (const end = bytes.length - 7; i < end; i += 8) {
    const low = crc ^ (bytes[i]! | (bytes[i + 1]! << 8) | (bytes[i + 2]! << 16) | (bytes[i + 3]! << 24));
    crc =
      t[1792 + (low & 0xff)]! ^
      t[1536 + ((low >>> 8) & 0xff)]! ^
      t[1280 + ((low >>> 16) & 0xff)]! ^
      t[1024 + (low >>> 24)]! ^
      t[768 + bytes[i + 4]!]! ^
      t[512 + bytes[i + 5]!]! ^
      t[256 + bytes[i + 6]!]! ^
      t[bytes[i + 7]!]!;
  }
  for (; i < bytes.length; i++) crc = (crc >>> 8) ^ t[(crc ^ bytes[i]!) & 0xff]!;
  return ~crc >>> 0;
}
