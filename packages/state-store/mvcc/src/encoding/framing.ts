/** Writes length-delimited protobuf fields (tag, length, content) whose content is already encoded. */
import { varintLength, writeVarint } from './varint.ts';

/** A length-delimited protobuf field: its one-byte tag and its encoded content. */
export interface Framed {
  readonly tag: number;
  readonly content: Uint8Array;
}

/** Returns the encoded size of a length-delimited field, including its tag and length prefix. */
export function framedLength(contentLength: number): number {
  return 1 + varintLength(contentLength) + contentLength;
}

/** Writes a length-delimited field at `offset`, and returns the offset after the field. */
export function writeFramed(target: Uint8Array, offset: number, { tag, content }: Framed): number {
  target[offset] = tag;
  const at = writeVarint(target, offset + 1, content.length);
  target.set(content, at);
  return at + content.length;
}

/** The protobuf tag of the `header` field, which is field 1 of every etcd response. */
export const headerTag = 0x0a;

/** Prepends the encoded response header to a response that was encoded without a header. */
export function withHeader(header: Uint8Array, rest: Uint8Array | undefined): Uint8Array {
  const bytes = Buffer.allocUnsafe(framedLength(header.length) + (rest?.length ?? 0));
  const at = writeFramed(bytes, 0, { tag: headerTag, content: header });
  if (rest) bytes.set(rest, at);
  return bytes;
}
