/** Converts between string indexes in code points, which CEL uses, and in UTF-16 code units, which JavaScript uses. */

/** Returns true if the string has no surrogates, so that its code unit and code point indexes are the same. */
const isPlain = (text: string): boolean => !/[\ud800-\udfff\u{10000}-\u{10ffff}]/u.test(text);

/** Returns the substring between two code point indexes, or undefined if the range is out of bounds. */
export function sliceCodePoints(text: string, start: bigint, end?: bigint): string | undefined {
  const points = isPlain(text) ? text : Array.from(text);
  const last = end ?? BigInt(points.length);
  if (start < 0n || start > last || last > BigInt(points.length)) return undefined;
  const part = points.slice(Number(start), Number(last));
  return typeof part === 'string' ? part : part.join('');
}

/** Converts a UTF-16 code unit index to a code point index. The value -1 (not found) is returned unchanged. */
export function toCodePointIndex(text: string, unit: number): bigint {
  if (unit < 0 || isPlain(text)) return BigInt(unit);
  return BigInt(Array.from(text.slice(0, unit)).length);
}

/** Converts a code point index to a code unit index. */
export function toCodeUnitIndex(text: string, point: bigint): number {
  return isPlain(text) ? Number(point) : Array.from(text).slice(0, Number(point)).join('').length;
}
