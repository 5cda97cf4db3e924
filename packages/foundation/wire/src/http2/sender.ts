/**
 * Writes the outgoing frames of an HTTP/2 connection, subject to the peer's flow-control windows and to socket
 * backpressure.
 *
 * All frames produced in one event loop iteration are sent in a single write at its end, or earlier if the caller
 * flushes. DATA that exceeds a window is queued on its stream. When the windows open, the blocked streams send in
 * round-robin order. If the socket buffers too much, the connection becomes `congested`: its owner is notified, and
 * queued data is held back until the socket drains.
 */
import type { Duplex } from 'node:stream';
import type { Account, ClientBudget } from '@flotilla/base';
import type { Flusher } from './flusher.ts';
import { emptyTable } from './header-writer.ts';
import {
  ConnectionError,
  ErrorCode,
  Flag,
  FrameType,
  defaultMaxFrameBytes,
  defaultWindowBytes,
  frameHeaderBytes,
  maxWindowBytes,
  messagePrefixBytes,
  writePrefix,
} from './protocol.ts';
import { Output, type SlabPool } from './output.ts';
import type { Http2Stream } from './stream.ts';

/** The number of bytes buffered in the socket above which the connection is congested. */
const congestedBytes = 1024 * 1024;
/** The same while the clients' budget is tight. Smaller amounts are not counted toward the budget. */
const tightBytes = 64 * 1024;
/**
 * The amount of buffered output above which it is flushed early, so that the peer can read the first part while the
 * rest is being produced.
 */
const eagerBytes = 8 * 1024;

export interface SenderOptions {
  readonly socket: Duplex;
  readonly slabs: SlabPool;
  readonly flusher: Flusher;
  readonly budget?: ClientBudget | undefined;
  /** Called when the socket has buffered too much. `onDrained` is called when it has drained again. */
  readonly onCongested: () => void;
  readonly onDrained: () => void;
}

export class Sender {
  readonly out: Output;
  /**
   * The peer's remaining flow-control window for the connection. `initialWindowBytes` is the window with which each new
   * stream starts.
   */
  windowBytes = defaultWindowBytes;
  initialWindowBytes = defaultWindowBytes;
  maxFrameBytes = defaultMaxFrameBytes;
  congested = false;
  /** True if a HEADERS or DATA frame was written since this flag was last reset. The ping flood check uses it. */
  wroteAnswers = false;
  readonly budget: ClientBudget | undefined;
  /** The number of bytes that were passed to the socket so far. */
  #writtenBytes = 0;
  /** The account of what the socket buffers. */
  #account: Account | undefined;
  readonly #socket: Duplex;
  readonly #flusher: Flusher;
  readonly #onCongested: () => void;
  readonly #onDrained: () => void;
  /** The streams with queued DATA that is waiting for the connection's window to open or the socket to drain. */
  readonly #blocked = new Set<Http2Stream>();
  #tableBytes = 4096;
  #emptyTableDue = false;
  #scheduled = false;

  constructor({ socket, slabs, flusher, budget, onCongested, onDrained }: SenderOptions) {
    this.out = new Output(slabs);
    this.budget = budget;
    this.#socket = socket;
    this.#flusher = flusher;
    this.#onCongested = onCongested;
    this.#onDrained = onDrained;
  }

  /**
   * Starts a frame by reserving space for it and writing its header. The caller then writes the payload at `out.at`.
   */
  begin(type: number, flags: number, streamId: number, length: number): void {
    if (!this.#scheduled) this.#schedule();
    this.out.reserve(frameHeaderBytes + length);
    this.#header(type, flags, streamId, length);
  }

  #header(type: number, flags: number, streamId: number, length: number): void {
    const { out } = this;
    const { bytes } = out;
    let { at } = out;
    bytes[at++] = length >>> 16;
    bytes[at++] = length >>> 8;
    bytes[at++] = length;
    bytes[at++] = type;
    bytes[at++] = flags;
    bytes[at++] = streamId >>> 24;
    bytes[at++] = streamId >>> 16;
    bytes[at++] = streamId >>> 8;
    bytes[at++] = streamId;
    out.at = at;
  }

  headers(streamId: number, block: Uint8Array, { end }: { readonly end: boolean }): void {
    const prefix = this.#emptyTableDue ? 1 : 0;
    const flags = Flag.END_HEADERS | (end ? Flag.END_STREAM : 0);
    const length = prefix + block.length;
    if (length > defaultMaxFrameBytes)
      throw new RangeError(`a header block of ${length} bytes does not fit in one frame`);
    this.wroteAnswers = true;
    this.begin(FrameType.HEADERS, flags, streamId, length);
    if (prefix === 1) this.out.bytes[this.out.at++] = emptyTable;
    this.#emptyTableDue = false;
    this.out.copy(block);
  }

  /**
   * Writes a complete unary response in one step: HEADERS, a DATA frame with one message, and trailers. The caller must
   * have checked the flow-control windows.
   */
  answer(
    streamId: number,
    parts: { readonly head: Uint8Array; readonly message: Uint8Array; readonly trailers: Uint8Array },
  ): void {
    const { head, message, trailers } = parts;
    const { out } = this;
    const dataBytes = messagePrefixBytes + message.length;
    this.windowBytes -= dataBytes;
    if (!this.#scheduled) this.#schedule();
    out.reserve(3 * frameHeaderBytes + 1 + head.length + dataBytes + trailers.length);
    this.headers(streamId, head, { end: false });
    this.#header(FrameType.DATA, 0, streamId, dataBytes);
    writePrefix(out.bytes, out.at, message.length);
    out.at += messagePrefixBytes;
    out.copy(message);
    this.#header(FrameType.HEADERS, Flag.END_HEADERS | Flag.END_STREAM, streamId, trailers.length);
    out.copy(trailers);
  }

  /** Writes the header of a DATA frame. The caller then appends the payload. */
  data(streamId: number, length: number, flags = 0): void {
    if (!this.#scheduled) this.#schedule();
    this.wroteAnswers = true;
    this.out.reserve(frameHeaderBytes);
    this.#header(FrameType.DATA, flags, streamId, length);
  }

  /** Writes a frame whose payload consists of 32-bit integers. */
  words(type: number, flags: number, streamId: number, ...words: readonly number[]): void {
    this.begin(type, flags, streamId, 4 * words.length);
    for (const word of words) this.out.at = this.out.bytes.writeUInt32BE(word >>> 0, this.out.at);
  }

  /**
   * Applies the peer's SETTINGS_HEADER_TABLE_SIZE. If the size shrinks, the next header block starts with a table size
   * update.
   */
  setTableBytes(bytes: number): void {
    if (bytes < this.#tableBytes) this.#emptyTableDue = true;
    this.#tableBytes = bytes;
  }

  /**
   * Increases the connection's send window after a WINDOW_UPDATE, and sends queued data.
   * @throws ConnectionError FLOW_CONTROL_ERROR if the window exceeds the maximum size
   */
  widen(bytes: number): void {
    this.windowBytes += bytes;
    if (this.windowBytes > maxWindowBytes) {
      throw new ConnectionError(ErrorCode.FLOW_CONTROL_ERROR, 'connection window too large');
    }
    this.sendQueued();
  }

  /** Registers a stream that has queued DATA, so that `sendQueued` serves it. */
  block(stream: Http2Stream): void {
    this.#blocked.add(stream);
  }

  unblock(stream: Http2Stream): void {
    this.#blocked.delete(stream);
  }

  /** Sends as much queued DATA as the windows allow, taking one frame from each stream in round-robin order. */
  sendQueued(): void {
    for (let sent = true; sent;) {
      sent = false;
      for (const stream of this.#blocked) {
        if (this.windowBytes <= 0 || this.congested) return;
        if (stream.sendQueuedFrame()) sent = true;
      }
    }
  }

  /**
   * Prevents a flush from being scheduled for the end of the event loop iteration. The caller must call `flush` itself
   * in this iteration.
   */
  hold(): void {
    this.#scheduled = true;
  }

  flush(): void {
    this.#scheduled = false;
    const socket = this.#socket;
    this.#writtenBytes += this.out.size;
    const parts = this.out.take();
    if (parts.length === 0 || socket.destroyed || socket.writableEnded) return;
    if (parts.length > 1) socket.cork();
    for (const part of parts) socket.write(part);
    if (parts.length > 1) socket.uncork();
    const { writableLength } = socket;
    if (writableLength <= tightBytes) return;
    if (this.budget) (this.#account ??= this.#openAccount(this.budget)).set(writableLength);
    if (!this.congested && (writableLength > congestedBytes || this.budget?.isTight === true)) this.#awaitDrain();
  }

  /** The number of bytes that have left the socket's buffer so far. */
  get sentBytes(): number {
    return this.#writtenBytes - this.#socket.writableLength;
  }

  #openAccount(budget: ClientBudget): Account {
    const socket = this.#socket;
    const evict = (): void => {
      account.set(0);
      socket.destroy();
    };
    const account = budget.open({ transferredBytes: () => this.sentBytes, evict });
    socket.prependListener('drain', () => account.set(0));
    socket.once('close', () => account.set(0));
    return account;
  }

  /**
   * Flushes the output if more than `bytes` are buffered. Call it when writing a lot of data in one event loop
   * iteration.
   * @param bytes the threshold. Default: `eagerBytes`.
   */
  flushIfLarge(bytes = eagerBytes): void {
    if (this.out.size > bytes) this.flush();
  }

  #awaitDrain(): void {
    this.congested = true;
    this.#onCongested();
    this.#socket.once('drain', () => {
      this.congested = false;
      this.sendQueued();
      this.#onDrained();
    });
  }

  #schedule(): void {
    this.#scheduled = true;
    this.#flusher.add(this);
  }
}
