/** Helpers for byte strings: comparing them, and reading and writing fixed-width big-endian integers. */

/** Compares two byte strings lexicographically. Returns a negative number, 0 or a positive number. */
export function compareBytes(a: Uint8Array, b: Uint8Array): number {
  const shorter = Math.min(a.length, b.length);
  for (let i = 0; i < shorter; i++) {
    const difference = (a[i] as number) - (b[i] as number);
    if (difference !== 0) return difference;
  }
  return a.length - b.length;
}

/** Returns the length of the common prefix of two byte strings. */
export function commonLength(a: Uint8Array, b: Uint8Array): number {
  const shorter = Math.min(a.length, b.length);
  let length = 0;
  while (length < shorter && a[length] === b[length]) length++;
  return length;
}

export const noBytes: Uint8Array = new Uint8Array(0);

/** Converts bytes to a Latin-1 string, for use as a key in a Map or Set. */
export function bytesToText(bytes: Uint8Array): string {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength).toString('latin1');
}

/** Writes a non-negative safe integer as eight big-endian bytes, so that the encoded values sort in numeric order. */
export function writeUint64(target: Uint8Array, offset: number, value: number): void {
  writeUint32(target, offset, Math.floor(value / 2 ** 32));
  writeUint32(target, offset + 4, value % 2 ** 32);
}

export function readUint64(source: Uint8Array, offset: number): number {
  return readUint32(source, offset) * 2 ** 32 + readUint32(source, offset + 4);
}

export function writeUint32(target: Uint8Array, offset: number, value: number): void {
  target[offset] = value >>> 24;
  target[offset + 1] = value >>> 16;
  target[offset + 2] = value >>> 8;
  target[offset + 3] = value;
}

export function readUint32(source: Uint8Array, offset: number): number {
  const high = (source[offset] as number) * 2 ** 24;
  const rest =
    ((source[offset + 1] as number) << 16) | ((source[offset + 2] as number) << 8) | (source[offset + 3] as number);
  return high + rest;
}

/** An encoded version that is longer than this never changes once it has been read, so responses send it uncopied. */
export const lastingBytes = 512 * 1024;
