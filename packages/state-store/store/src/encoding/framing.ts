/** Protobuf fields whose content is bytes that are encoded already: tag, length, content. */
import { varintLength, writeVarint } from './varint.ts';

/** A tag of one byte and what follows its length. */
export interface Framed {
  readonly tag: number;
  readonly content: Uint8Array;
}

/** The encoded size of a length-delimited field. */
export function framedLength(contentLength: number): number {
  return 1 + varintLength(contentLength) + contentLength;
}

/** Writes a field and returns the offset after it. */
export function writeFramed(target: Uint8Array, offset: number, { tag, content }: Framed): number {
  target[offset] = tag;
  const at = writeVarint(target, offset + 1, content.length);
  target.set(content, at);
  return at + content.length;
}

/** The tag of the `header` field, which is field 1 of every response. */
export const headerTag = 0x0a;

/** Puts the header in front of a message that was encoded without it. */
export function withHeader(header: Uint8Array, rest: Uint8Array | undefined): Uint8Array {
  const bytes = Buffer.allocUnsafe(framedLength(header.length) + (rest?.length ?? 0));
  const at = writeFramed(bytes, 0, { tag: headerTag, content: header });
  if (rest) bytes.set(rest, at);
  return bytes;
}
