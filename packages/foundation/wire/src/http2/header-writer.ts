/**
 * Encodes HPACK header blocks without using the dynamic table. Every field is either a literal or a reference to the
 * static table.
 */
import { staticTable } from './static-table.ts';

/** Encodes header fields, in order, as an HPACK block. Values are encoded as Latin-1, with one byte per character. */
export function encodeHeaderBlock(fields: readonly (readonly [name: string, value: string])[]): Buffer {
  return Buffer.concat(fields.map(([name, value]) => encodeField(name, value)));
}

/**
 * The HPACK instruction that sets the dynamic table size to 0. It must precede the next header block after the peer has
 * reduced its table size.
 */
export const emptyTable = 0x20;

function encodeField(name: string, value: string): Buffer {
  const whole = staticTable.findIndex((entry) => entry.name === name && entry.value === value && value !== '');
  if (whole >= 0) return Buffer.of(0x80 | (whole + 1));
  const named = staticTable.findIndex((entry) => entry.name === name);
  const start = named >= 0 ? encodeInteger(named + 1, 4) : Buffer.concat([Buffer.of(0), encodeString(name)]);
  return Buffer.concat([start, encodeString(value)]);
}

function encodeString(text: string): Buffer {
  const bytes = Buffer.from(text, 'latin1');
  return Buffer.concat([encodeInteger(bytes.length, 7), bytes]);
}

function encodeInteger(value: number, prefixBits: number): Buffer {
  const mask = (1 << prefixBits) - 1;
  if (value < mask) return Buffer.of(value);
  const bytes = [mask];
  let rest = value - mask;
  for (; rest >= 0x80; rest >>>= 7) bytes.push((rest & 0x7f) | 0x80);
  bytes.push(rest);
  return Buffer.from(bytes);
}
