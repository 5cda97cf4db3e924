/** Texts by code points, which is how expressions count them. JavaScript counts a character of two units twice. */

/** Whether the text has no surrogates. Code units and code points are then the same. */
const isPlain = (text: string): boolean => !/[\ud800-\udfff\u{10000}-\u{10ffff}]/u.test(text);

/** @returns undefined when the range does not lie in the text. */
export function cut(text: string, start: bigint, end?: bigint): string | undefined {
  const points = isPlain(text) ? text : Array.from(text);
  const last = end ?? BigInt(points.length);
  if (start < 0n || start > last || last > BigInt(points.length)) return undefined;
  const part = points.slice(Number(start), Number(last));
  return typeof part === 'string' ? part : part.join('');
}

/** The index of a unit as the one of its code point; -1 stays. */
export function pointOf(text: string, unit: number): bigint {
  if (unit < 0 || isPlain(text)) return BigInt(unit);
  return BigInt(Array.from(text.slice(0, unit)).length);
}

/** The index of the unit at which a code point begins. */
export function unitOf(text: string, point: bigint): number {
  return isPlain(text) ? Number(point) : Array.from(text).slice(0, Number(point)).join('').length;
}
