/**
 * Encodes and parses the SPDY/3.1 frames that kubectl's streams need. Header compression is in `header-codec.ts`,
 * because it depends on the earlier headers of the connection.
 */

export const FrameType = { synStream: 1, synReply: 2, rstStream: 3, settings: 4, ping: 6, goAway: 7 } as const;

export interface ControlFrame {
  readonly type: number;
  readonly isLast: boolean;
  readonly payload: Buffer;
}

export interface DataFrame {
  readonly streamId: number;
  readonly isLast: boolean;
  readonly bytes: Buffer;
}

const version = 3;
const controlBit = 0x8000_0000;
const lastFlag = 1;
const headBytes = 8;

/**
 * The maximum size of a control frame and of a decompressed header block. Real clients send only a few hundred bytes.
 */
export const controlMaxBytes = 16 * 1024;

/**
 * Parses the frames in `bytes`. The caller must prepend the returned `rest` to the next chunk. A data frame can be up
 * to 16 MiB long, so an incomplete one is not buffered: the part that has arrived is returned as a separate frame, and
 * `rest` is a synthetic header for the remainder.
 *
 * @throws RangeError if a control frame is too large
 */
export function readFrames(bytes: Buffer): {
  readonly frames: readonly (ControlFrame | DataFrame)[];
  readonly rest: Buffer;
} {
  const frames: (ControlFrame | DataFrame)[] = [];
  let position = 0;
  while (bytes.length - position >= headBytes) {
    const first = bytes.readUInt32BE(position);
    const isControl = first >= controlBit;
    const isLast = ((bytes[position + 4] ?? 0) & lastFlag) !== 0;
    const length = bytes.readUIntBE(position + 5, 3);
    if (isControl && length > controlMaxBytes) throw new RangeError('a control frame is too long');
    const payload = bytes.subarray(position + headBytes, position + headBytes + length);
    if (payload.length < length) {
      if (isControl) break;
      frames.push({ streamId: first, isLast: false, bytes: payload });
      return { frames, rest: head(first, { isLast, length: length - payload.length }) };
    }
    frames.push(isControl ? { type: first & 0xffff, isLast, payload } : { streamId: first, isLast, bytes: payload });
    position += headBytes + length;
  }
  return { frames, rest: bytes.subarray(position) };
}

export function dataFrame({ streamId, isLast, bytes }: DataFrame): Buffer {
  return Buffer.concat([head(streamId, { isLast, length: bytes.length }), bytes]);
}

export function controlFrame({ type, isLast, payload }: ControlFrame): Buffer {
  return Buffer.concat([head(controlBit + version * 0x1_0000 + type, { isLast, length: payload.length }), payload]);
}

function head(first: number, { isLast, length }: { readonly isLast: boolean; readonly length: number }): Buffer {
  const bytes = Buffer.allocUnsafe(headBytes);
  bytes.writeUInt32BE(first);
  bytes.writeUInt32BE((isLast ? lastFlag << 24 : 0) | length, 4);
  return bytes;
}

/** The headers of a SPDY stream. Names are in lower case. Multiple values of one name are joined by NUL bytes. */
export type HeaderFields = ReadonlyMap<string, string>;

export function encodeHeaders(fields: HeaderFields): Buffer {
  const texts = [...fields].flat().map((text) => Buffer.from(text));
  return Buffer.concat([uint32(fields.size), ...texts.flatMap((text) => [uint32(text.length), text])]);
}

/**
 * Parses a decompressed SPDY header block.
 * @throws RangeError if the block is truncated
 */
export function decodeHeaders(block: Buffer): HeaderFields {
  let position = 0;
  const next = (): number => block.readUInt32BE((position += 4) - 4);
  const text = (): string => {
    const length = next();
    if (position + length > block.length) throw new RangeError('a header block is truncated');
    return block.toString('utf8', position, (position += length));
  };
  const fields = new Map<string, string>();
  for (let count = next(); count > 0; count--) fields.set(text().toLowerCase(), text());
  return fields;
}

export function uint32(value: number): Buffer {
  const bytes = Buffer.alloc(4);
  bytes.writeUInt32BE(value);
  return bytes;
}
