/** Assembles header blocks from HEADERS and CONTINUATION frames, discarding padding and priority fields. */
import type { FrameHeader } from './frame-reader.ts';
import type { ConnectionLimits } from './limits.ts';
import { ConnectionError, ErrorCode, Flag, protocolError } from './protocol.ts';

/** A complete, still HPACK-encoded header block, located at `bytes[start, end)`. */
export interface WholeBlock {
  readonly streamId: number;
  readonly endStream: boolean;
  readonly bytes: Buffer;
  readonly start: number;
  readonly end: number;
}

interface Unfinished {
  readonly streamId: number;
  readonly endStream: boolean;
  readonly pieces: Buffer[];
  bytes: number;
}

export class HeaderAssembly {
  readonly #limits: Pick<ConnectionLimits, 'maxHeaderListBytes' | 'maxContinuations'>;
  #unfinished: Unfinished | undefined;

  constructor(limits: Pick<ConnectionLimits, 'maxHeaderListBytes' | 'maxContinuations'>) {
    this.#limits = limits;
  }

  /**
   * The ID of the stream whose header block is incomplete, if any. The next frame must be a CONTINUATION for that
   * stream.
   */
  get unfinishedStreamId(): number | undefined {
    return this.#unfinished?.streamId;
  }

  /**
   * Processes a HEADERS frame.
   * @returns the complete header block, or undefined if CONTINUATION frames must follow
   */
  headers({ flags, streamId }: FrameHeader, bytes: Buffer, start: number, end: number): WholeBlock | undefined {
    let from = start;
    let padding = 0;
    if ((flags & Flag.PADDED) !== 0) padding = bytes[from++] ?? 0;
    if ((flags & Flag.PRIORITY) !== 0) {
      if (from + 5 > end) throw protocolError('HEADERS too short for the priority fields');
      if (readWord(bytes, from) === streamId) throw protocolError('stream depends on itself');
      from += 5;
    }
    if (from + padding > end) throw protocolError('padding exceeds the frame payload');
    const endStream = (flags & Flag.END_STREAM) !== 0;
    if ((flags & Flag.END_HEADERS) !== 0) return { streamId, endStream, bytes, start: from, end: end - padding };
    const piece = Buffer.from(bytes.subarray(from, end - padding));
    this.#unfinished = { streamId, endStream, pieces: [piece], bytes: piece.length };
    return undefined;
  }

  /**
   * Processes a CONTINUATION frame.
   * @returns the complete header block, or undefined if more CONTINUATION frames must follow
   */
  continuation({ flags }: FrameHeader, bytes: Buffer, start: number, end: number): WholeBlock | undefined {
    const unfinished = this.#unfinished;
    if (!unfinished) throw protocolError('unexpected CONTINUATION');
    unfinished.pieces.push(Buffer.from(bytes.subarray(start, end)));
    unfinished.bytes += end - start;
    const { maxHeaderListBytes, maxContinuations } = this.#limits;
    if (unfinished.bytes > maxHeaderListBytes || unfinished.pieces.length > maxContinuations + 1) {
      throw new ConnectionError(ErrorCode.ENHANCE_YOUR_CALM, 'too many CONTINUATION frames');
    }
    if ((flags & Flag.END_HEADERS) === 0) return undefined;
    this.#unfinished = undefined;
    const whole = Buffer.concat(unfinished.pieces);
    const { streamId, endStream } = unfinished;
    return { streamId, endStream, bytes: whole, start: 0, end: whole.length };
  }
}

/** Reads a 31-bit big-endian number, such as a stream ID or a window increment, ignoring the reserved top bit. */
export function readWord(bytes: Buffer, at: number): number {
  return bytes.readUInt32BE(at) & 0x7fff_ffff;
}
