/**
 * Converts a decoded protobuf message to plain data that tests can compare. 64-bit numbers become strings, bytes become
 * base64, and fields that were not sent get their default values.
 */
import Long from 'long';

export function plain(value: unknown): unknown {
  if (Long.isLong(value)) return value.toString();
  if (value instanceof Uint8Array) return Buffer.from(value).toString('base64');
  if (Array.isArray(value)) return value.map(plain);
  if (typeof value !== 'object' || value === null) return value;
  const names: string[] = [];
  // `for … in` includes inherited properties, which is needed because a message inherits its default values from its
  // prototype.
  for (const name in value) names.push(name);
  return Object.fromEntries(names.sort().map((name) => [name, plain(value[name as keyof typeof value])]));
}
