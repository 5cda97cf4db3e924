/**
 * Splits the bytes from a socket into HTTP/2 frames without copying. Each frame is passed on as a range within the
 * received chunk. A frame that spans several chunks is reassembled, except for DATA frames, whose fragments are passed
 * on as they arrive.
 */
import { ConnectionError, ErrorCode, Flag, FrameType, defaultMaxFrameBytes, frameHeaderBytes } from './protocol.ts';

export interface FrameHeader {
  readonly type: number;
  readonly flags: number;
  readonly streamId: number;
}

export interface FrameTaker {
  /** True while the connection accepts frames. The reader stops when it becomes false. */
  readonly taking: boolean;
  /** Receives a complete frame, whose payload is `bytes[start, end)`. */
  takeFrame(header: FrameHeader, bytes: Buffer, start: number, end: number): void;
  /** Receives a fragment of an unpadded DATA frame. `whole` is true for the frame's last fragment. */
  takeData(header: FrameHeader, bytes: Buffer, start: number, end: number, whole: boolean): void;
}

export class FrameReader {
  readonly #taker: FrameTaker;
  /** The header of the current frame. The same object is reused for every frame. */
  readonly #header = { type: 0, flags: 0, streamId: 0 };
  /** The number of payload bytes of the current DATA frame that have not arrived yet. */
  #dataBytes = 0;
  /** The buffer for a frame that has arrived only partly. Its first `#filled` bytes are valid. */
  #partial: Buffer | undefined;
  #filled = 0;

  constructor(taker: FrameTaker) {
    this.#taker = taker;
  }

  /**
   * Parses a chunk from the socket and passes its frames to the `FrameTaker`.
   * @throws ConnectionError FRAME_SIZE_ERROR if a frame is too large, or any error that the `FrameTaker` throws
   */
  read(chunk: Buffer): void {
    let at = this.#partial ? this.#complete(chunk) : 0;
    while (at < chunk.length && this.#taker.taking) at = this.#readOne(chunk, at);
  }

  /** Reads one frame, or as much of it as the chunk contains. Returns the offset after the bytes that were read. */
  #readOne(chunk: Buffer, at: number): number {
    if (this.#dataBytes > 0) return this.#readData(chunk, at);
    const available = chunk.length - at;
    if (available < frameHeaderBytes) return this.#keep(chunk, at, frameHeaderBytes);
    const length = this.#readHeader(chunk, at);
    const start = at + frameHeaderBytes;
    if (this.#isPlainData()) return this.#beginData(chunk, start, length);
    if (available < frameHeaderBytes + length) return this.#keep(chunk, at, frameHeaderBytes + length);
    this.#taker.takeFrame(this.#header, chunk, start, start + length);
    return start + length;
  }

  #readHeader(bytes: Buffer, at: number): number {
    const length = ((bytes[at] ?? 0) << 16) | ((bytes[at + 1] ?? 0) << 8) | (bytes[at + 2] ?? 0);
    if (length > defaultMaxFrameBytes) throw new ConnectionError(ErrorCode.FRAME_SIZE_ERROR, 'frame too large');
    const header = this.#header;
    header.type = bytes[at + 3] ?? 0;
    header.flags = bytes[at + 4] ?? 0;
    const top = (bytes[at + 5] ?? 0) & 0x7f;
    header.streamId = (top << 24) | ((bytes[at + 6] ?? 0) << 16) | ((bytes[at + 7] ?? 0) << 8) | (bytes[at + 8] ?? 0);
    return length;
  }

  #isPlainData(): boolean {
    return this.#header.type === FrameType.DATA && (this.#header.flags & Flag.PADDED) === 0;
  }

  #beginData(chunk: Buffer, start: number, length: number): number {
    this.#dataBytes = length;
    if (length > 0 && start < chunk.length) return this.#readData(chunk, start);
    if (length === 0) this.#taker.takeData(this.#header, chunk, start, start, true);
    return start;
  }

  #readData(chunk: Buffer, start: number): number {
    const end = Math.min(chunk.length, start + this.#dataBytes);
    this.#dataBytes -= end - start;
    this.#taker.takeData(this.#header, chunk, start, end, this.#dataBytes === 0);
    return end;
  }

  /**
   * Saves the start of an incomplete frame until the next chunk arrives. `size` is the size of the whole frame, or of
   * the frame header if the length is not known yet.
   */
  #keep(chunk: Buffer, at: number, size: number): number {
    const partial = Buffer.allocUnsafe(size);
    this.#filled = chunk.copy(partial, 0, at);
    this.#partial = partial;
    return chunk.length;
  }

  /** Appends bytes from `chunk` to the saved incomplete frame, and returns the number of bytes that it consumed. */
  #complete(chunk: Buffer): number {
    let at = 0;
    for (;;) {
      const partial: Buffer | undefined = this.#partial;
      if (!partial) return at;
      const copied = chunk.copy(partial, this.#filled, at);
      at += copied;
      this.#filled += copied;
      if (this.#filled < partial.length) return at;
      this.#partial = undefined;
      const length = this.#readHeader(partial, 0);
      const size = frameHeaderBytes + length;
      if (this.#isPlainData()) return this.#beginKeptData(chunk, at, length);
      if (partial.length === size) {
        this.#taker.takeFrame(this.#header, partial, frameHeaderBytes, size);
        return at;
      }
      this.#keep(partial, 0, size);
    }
  }

  /**
   * Starts reading the payload of a DATA frame whose header was split across chunks. The payload itself is never
   * buffered.
   */
  #beginKeptData(chunk: Buffer, at: number, length: number): number {
    return this.#taker.taking ? this.#beginData(chunk, at, length) : chunk.length;
  }
}
