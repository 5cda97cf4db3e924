/** CEL indexes strings by code points, JavaScript by UTF-16 code units. */

/** Whether the string has no surrogates, so that code units and code points coincide. */
const isPlain = (text: string): boolean => !/[\ud800-\udfff\u{10000}-\u{10ffff}]/u.test(text);

/** @returns undefined if the range is out of bounds. */
export function sliceCodePoints(text: string, start: bigint, end?: bigint): string | undefined {
  const points = isPlain(text) ? text : Array.from(text);
  const last = end ?? BigInt(points.length);
  if (start < 0n || start > last || last > BigInt(points.length)) return undefined;
  const part = points.slice(Number(start), Number(last));
  return typeof part === 'string' ? part : part.join('');
}

/** Converts a code unit index to a code point index. -1 is kept. */
export function toCodePointIndex(text: string, unit: number): bigint {
  if (unit < 0 || isPlain(text)) return BigInt(unit);
  return BigInt(Array.from(text.slice(0, unit)).length);
}

/** Converts a code point index to a code unit index. */
export function toCodeUnitIndex(text: string, point: bigint): number {
  return isPlain(text) ? Number(point) : Array.from(text).slice(0, Number(point)).join('').length;
}
