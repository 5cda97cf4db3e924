/** Helpers that convert keys to bytes and build key ranges, such as the range of a prefix. */
import type { BytesLike, KeyRange } from './kv-shapes.ts';

/** Returns a key or value as bytes. A string is encoded as UTF-8. */
export function toBytes(bytes: BytesLike): Uint8Array {
  return typeof bytes === 'string' ? Buffer.from(bytes) : bytes;
}

/** The range end that means "every key from here on". */
export const fromKeyEnd: Uint8Array = Uint8Array.of(0);

/** The range of all keys. */
export const allKeys: KeyRange = { key: Uint8Array.of(0), rangeEnd: fromKeyEnd };

/** Returns the range end that, with `prefix` as the start key, covers all keys that begin with `prefix`. */
export function prefixEnd(prefix: BytesLike): Uint8Array {
  const end = Uint8Array.from(toBytes(prefix));
  for (let i = end.length - 1; i >= 0; i--) {
    const byte = end[i] ?? 0;
    if (byte === 0xff) continue;
    end[i] = byte + 1;
    return end.slice(0, i + 1);
  }
  return fromKeyEnd;
}

/** Returns the range of all keys that begin with `prefix`. An empty prefix covers all keys. */
export function prefixRange(prefix: BytesLike): KeyRange {
  return prefix.length === 0 ? allKeys : { key: prefix, rangeEnd: prefixEnd(prefix) };
}
