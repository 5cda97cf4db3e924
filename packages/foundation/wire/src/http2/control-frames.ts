/**
 * Reads and writes the HTTP/2 control frames (SETTINGS, PING, GOAWAY, WINDOW_UPDATE and RST_STREAM) for both client and
 * server. A malformed frame causes a ConnectionError.
 */
import type { FrameHeader } from './frame-reader.ts';
import { readWord } from './header-assembly.ts';
import { ConnectionError, ErrorCode, Flag, FrameType, protocolError } from './protocol.ts';
import type { Sender } from './sender.ts';
import { type PeerSettings, readSettings } from './settings.ts';

/** The largest frame that is sent, even if the peer allows more. Larger frames would not improve performance. */
const largestFrameBytes = 64 * 1024;

export function writeSettings(sender: Sender, settings: readonly (readonly [id: number, value: number])[]): void {
  sender.begin(FrameType.SETTINGS, 0, 0, 6 * settings.length);
  const { out } = sender;
  for (const [id, value] of settings) {
    out.at = out.bytes.writeUInt16BE(id, out.at);
    out.at = out.bytes.writeUInt32BE(value, out.at);
  }
}

/** Parses a SETTINGS frame. Returns the peer's settings, or undefined if the frame is an acknowledgment. */
export function takeSettings({ flags, streamId }: FrameHeader, payload: Buffer): PeerSettings | undefined {
  if (streamId !== 0) throw protocolError('SETTINGS with a nonzero stream ID');
  const isAck = (flags & Flag.ACK) !== 0;
  if (isAck ? payload.length > 0 : payload.length % 6 !== 0) throw frameSizeError('SETTINGS');
  return isAck ? undefined : readSettings(payload);
}

/**
 * Applies the peer's settings to the sender and acknowledges them. The caller must adjust the streams' flow-control
 * windows.
 */
export function obeySettings(sender: Sender, { tableBytes, maxFrameBytes }: PeerSettings): void {
  if (tableBytes !== undefined) sender.setTableBytes(tableBytes);
  if (maxFrameBytes !== undefined) sender.maxFrameBytes = Math.min(maxFrameBytes, largestFrameBytes);
  sender.words(FrameType.SETTINGS, Flag.ACK, 0);
}

/**
 * Parses a PING frame. For an acknowledgment, `answerTo` is the number of the ping that it acknowledges. For a new ping
 * from the peer, it is undefined.
 */
export function takePing({ flags, streamId }: FrameHeader, payload: Buffer): { readonly answerTo: number | undefined } {
  if (streamId !== 0) throw protocolError('PING with a nonzero stream ID');
  if (payload.length !== 8) throw frameSizeError('PING');
  return { answerTo: (flags & Flag.ACK) === 0 ? undefined : payload.readUInt32BE(4) };
}

export function answerPing(sender: Sender, payload: Buffer): void {
  sender.begin(FrameType.PING, Flag.ACK, 0, 8);
  sender.out.copy(payload);
}

export interface GoAway {
  readonly lastStreamId: number;
  readonly code: number;
  readonly text: string;
}

export function writeGoAway(sender: Sender, { lastStreamId, code, text }: GoAway): void {
  const details = Buffer.from(text);
  sender.begin(FrameType.GOAWAY, 0, 0, 8 + details.length);
  const { out } = sender;
  out.at = out.bytes.writeUInt32BE(lastStreamId, out.at);
  out.at = out.bytes.writeUInt32BE(code, out.at);
  out.copy(details);
}

export function takeGoAway({ streamId }: FrameHeader, payload: Buffer): GoAway {
  if (streamId !== 0) throw protocolError('GOAWAY with a nonzero stream ID');
  if (payload.length < 8) throw frameSizeError('GOAWAY');
  return { lastStreamId: readWord(payload, 0), code: payload.readUInt32BE(4), text: payload.toString('utf8', 8) };
}

/**
 * Parses a WINDOW_UPDATE frame and returns its increment. An increment of 0 for the connection's window is a protocol
 * error.
 */
export function takeWindowUpdate({ streamId }: FrameHeader, bytes: Buffer, start: number, end: number): number {
  if (end - start !== 4) throw frameSizeError('WINDOW_UPDATE');
  const increment = readWord(bytes, start);
  if (streamId === 0 && increment === 0) throw protocolError('WINDOW_UPDATE with a zero increment');
  return increment;
}

/**
 * Returns the padding length of the padded DATA frame in `bytes[start, end)`, not counting the Pad Length byte itself.
 */
export function readPaddingLength(bytes: Buffer, start: number, end: number): number {
  if (end === start) throw frameSizeError('padded DATA');
  const padding = bytes[start] ?? 0;
  if (padding >= end - start) throw protocolError('padding exceeds the frame payload');
  return padding;
}

export function takeReset(payload: Buffer): number {
  if (payload.length !== 4) throw frameSizeError('RST_STREAM');
  return payload.readUInt32BE(0);
}

function frameSizeError(what: string): ConnectionError {
  return new ConnectionError(ErrorCode.FRAME_SIZE_ERROR, `invalid ${what} size`);
}
