/**
 * Implements one HTTP/2 stream, for both server and client. Incoming data is passed to the stream's receiver. Outgoing
 * data is sent immediately as far as the flow-control windows allow, and the rest is queued here.
 *
 * Invariants: a stream that has queued data and an open window is in the sender's set of blocked streams. END_STREAM is
 * sent only after all queued DATA.
 */
import type { Duplex } from 'node:stream';
import type { Account } from '@flotilla/base';
import {
  type ConnectionError,
  ErrorCode,
  Flag,
  FrameType,
  defaultMaxFrameBytes,
  maxWindowBytes,
  messagePrefixBytes,
  writePrefix,
} from './protocol.ts';
import type { EncodedRun } from '../rpc/service.ts';
import { nextPart, runSize, writePart } from './message-run.ts';
import type { Sender } from './sender.ts';

/** The receive window of each stream: the number of bytes that a peer may send before the receiver has consumed any. */
export const streamWindowBytes = 1024 * 1024;
/** The number of queued bytes above which a stream's writer must pause. It resumes at `lowWaterBytes`. */
const highWaterBytes = 256 * 1024;
const lowWaterBytes = 64 * 1024;
/** The amount of buffered output at which the sender is flushed while a stream's queued data is being sent. */
const queuedWriteBytes = { usual: 1024 * 1024, tightBudget: 256 * 1024 } as const;
/**
 * The maximum size of a frame into which `sendRun` packs several gRPC messages. It is HTTP/2's default, which every
 * peer accepts.
 */
const runFrameBytes = defaultMaxFrameBytes;

/** Receives the body and the events of a stream as they arrive. */
export interface StreamReceiver {
  /**
   * Called with a fragment of the body, `bytes[start, end)`. The fragment counts against the stream's flow-control
   * window until `stream.consumed` is called.
   */
  onData(bytes: Buffer, start: number, end: number): void;
  /** Called when the peer has sent the whole body. */
  onEnd(): void;
  /** Called if the stream ends before its response is complete, because it was reset or the connection was lost. */
  onClosed(): void;
  /** Called when the stream can accept data again, after {@link Http2Stream.writable} was false. */
  onWritable(): void;
  /** Called after the stream's queued data was dropped, because the client was too slow. It must end the response. */
  onEvicted?(): void;
  /**
   * True if the request is a stream that may stay open indefinitely. Any other request is reset if it is not complete
   * in time.
   */
  readonly takesStream?: boolean;
}

/**
 * The reason why a client did not receive a complete response.
 * - `refused`: the server did not process the request.
 * - `reset`: the server reset the stream.
 * - `lost`: the connection was closed, or could not be established.
 * - `broken`: the server violated the protocol.
 */
export type Ending =
  | { readonly kind: 'refused'; readonly reason: string }
  | { readonly kind: 'reset'; readonly code: number }
  | { readonly kind: 'lost'; readonly error: Error }
  | { readonly kind: 'broken'; readonly error: ConnectionError };

/** The part of a connection's interface that its streams use. */
export interface StreamOwner {
  readonly socket: Duplex;
  /** The number of bytes that were received but not yet consumed, summed over all streams. */
  heldBytes: number;
  /** Removes a stream from the connection after the stream has ended. */
  forget(stream: Http2Stream): void;
  /** Records that this side reset a stream, for which the peer may still send frames. */
  endedEarly(stream: Http2Stream): void;
  /** Registers a stream to be notified when it may write again. */
  waitForCapacity(stream: Http2Stream): void;
  /** Resumes a paused stream if it can write again. */
  offerCapacity(stream: Http2Stream): void;
}

export class Http2Stream<Receiver extends StreamReceiver = StreamReceiver> {
  readonly id: number;
  readonly connection: StreamOwner;
  receiver: Receiver | undefined;
  /** The peer's remaining flow-control window for this stream. */
  windowBytes: number;
  /**
   * True once the peer has finished sending. `localEnded` is the same for this side, and the stream is closed when both
   * are true.
   */
  remoteEnded = false;
  localEnded = false;
  /** The number of body bytes still expected, if the client sent a `content-length` header. */
  expectedBytes: number | undefined;
  /** The number of bytes that were received on this stream but not yet consumed. */
  heldBytes = 0;
  headersSent = false;
  /** Called once when the stream closes, either because its response was sent or because it was canceled. */
  onOver: (() => void) | undefined;
  /** On a client, the reason why the request failed. It is set before the receiver's `onClosed` is called. */
  ending: Ending | undefined;
  /** The number of queued frames that were sent so far. */
  sentFrames = 0;
  readonly #sender: Sender;
  /**
   * The number of bytes that the peer may still send on this stream. `#owedBytes` were consumed but not yet returned in
   * a WINDOW_UPDATE.
   */
  #creditBytes = streamWindowBytes;
  #owedBytes = 0;
  #queue: Uint8Array[] | undefined;
  #queueOffset = 0;
  #queuedBytes = 0;
  #account: Account | undefined;
  #sentBytes = 0;
  /** The deferred action that ends the stream once all queued data has been sent. */
  #sendDueEnd: (() => void) | undefined;
  #paused = false;

  constructor(id: number, connection: StreamOwner, sender: Sender) {
    this.id = id;
    this.connection = connection;
    this.#sender = sender;
    this.windowBytes = sender.initialWindowBytes;
  }

  /** Whether the stream can still send. */
  get open(): boolean {
    return !this.localEnded;
  }

  /** Charges received bytes to the stream's flow-control window. Returns false if the peer exceeded the window. */
  arrived(bytes: number): boolean {
    this.#creditBytes -= bytes;
    this.heldBytes += bytes;
    return this.#creditBytes >= 0;
  }

  /**
   * Counts additional memory that a request uses beyond its received bytes, for example after decompression. It is
   * counted until `released` is called.
   */
  hold(bytes: number): void {
    if (this.localEnded && this.remoteEnded) return;
    this.heldBytes += bytes;
    this.connection.heldBytes += bytes;
  }

  /** Marks received bytes as consumed. This releases them from the memory limit and lets the peer send more. */
  consumed(bytes: number): void {
    this.released(bytes);
    this.credit(bytes);
  }

  /** Stops counting bytes toward the connection's memory limit. */
  released(bytes: number): void {
    // Release at most `heldBytes`, because a closed stream's bytes were already released when it closed.
    const held = Math.min(bytes, this.heldBytes);
    this.heldBytes -= held;
    this.connection.heldBytes -= held;
  }

  /**
   * Returns bytes to the stream's receive window. A WINDOW_UPDATE is sent once half of the window has been returned.
   */
  credit(bytes: number): void {
    this.#owedBytes += bytes;
    if (this.#owedBytes < streamWindowBytes >> 1 || this.remoteEnded) return;
    this.#sender.words(FrameType.WINDOW_UPDATE, 0, this.id, this.#owedBytes);
    this.#creditBytes += this.#owedBytes;
    this.#owedBytes = 0;
  }

  sendHeaders(block: Uint8Array): void {
    if (this.localEnded) return;
    this.headersSent = true;
    this.#sender.headers(this.id, block, { end: false });
  }

  /** Sends a gRPC message, adding the five-byte prefix. */
  sendMessage(message: Uint8Array): void {
    if (this.localEnded) return;
    if (this.#takes(message)) this.#writeMessage(message, 0);
    else this.#enqueue(prefixOf(message.length), message);
  }

  /** Sends the last message of a request and ends the request. Both go in a single frame if the message fits. */
  sendLastMessage(message: Uint8Array): void {
    if (this.localEnded) return;
    if (this.#takes(message)) {
      this.localEnded = true;
      this.#writeMessage(message, Flag.END_STREAM);
      return;
    }
    this.#enqueue(prefixOf(message.length), message);
    this.endRequest();
  }

  /** Returns true if a message can be sent immediately in a single frame. */
  #takes({ length }: { readonly length: number }): boolean {
    const { windowBytes, maxFrameBytes } = this.#sender;
    return !this.#queue && messagePrefixBytes + length <= Math.min(this.windowBytes, windowBytes, maxFrameBytes);
  }

  #writeMessage(message: Uint8Array, flags: number): void {
    const length = messagePrefixBytes + message.length;
    const sender = this.#sender;
    this.windowBytes -= length;
    sender.windowBytes -= length;
    sender.data(this.id, length, flags);
    const { out } = sender;
    out.reserve(messagePrefixBytes);
    writePrefix(out.bytes, out.at, message.length);
    out.at += messagePrefixBytes;
    out.append(message);
    sender.flushIfLarge();
  }

  /** Sends raw body bytes of a plain HTTP response, without a gRPC prefix. */
  sendBody(pieces: readonly Uint8Array[]): void {
    if (!this.localEnded) this.#enqueue(...pieces);
  }

  /** Sends the prefix of a gRPC message, whose bytes follow by `sendBody`. */
  beginMessage(length: number): void {
    this.sendBody([prefixOf(length)]);
  }

  /**
   * Sends one gRPC message that consists of several buffers.
   * @param length the total size of all parts
   */
  sendParts(parts: readonly Uint8Array[], length: number): void {
    if (this.localEnded) return;
    if (this.#takes({ length })) this.#writeMessage(Buffer.concat(parts, length), 0);
    else this.#enqueue(prefixOf(length), ...parts);
  }

  /** Sends a run of gRPC messages that differ only in a few bytes, adding the prefix to each. */
  sendRun(run: EncodedRun): void {
    if (this.localEnded) return;
    const sender = this.#sender;
    const { bytes, largest } = runSize(run);
    if (this.#queue || bytes > this.windowBytes || bytes > sender.windowBytes || largest > runFrameBytes) {
      const messages = Buffer.allocUnsafe(bytes);
      writePart(messages, 0, run, { from: 0, to: run.middles.length, bytes });
      this.#enqueue(messages);
      return;
    }
    this.windowBytes -= bytes;
    sender.windowBytes -= bytes;
    for (let part = nextPart(run, 0, runFrameBytes); part.bytes > 0; part = nextPart(run, part.to, runFrameBytes)) {
      sender.begin(FrameType.DATA, 0, this.id, part.bytes);
      writePart(sender.out.bytes, sender.out.at, run, part);
      sender.out.at += part.bytes;
    }
    sender.wroteAnswers = true;
    sender.flushIfLarge();
  }

  /** Sends a complete response that consists of headers, one message and trailers. */
  sendAnswer(head: Uint8Array, message: Uint8Array, trailers: Uint8Array): void {
    const length = messagePrefixBytes + message.length;
    const sender = this.#sender;
    const fits = length <= maxAnswerBytes && length <= this.windowBytes && length <= sender.windowBytes;
    if (!fits || !this.remoteEnded || this.localEnded) {
      this.sendHeaders(head);
      this.sendMessage(message);
      this.sendTrailers(trailers);
      return;
    }
    this.localEnded = true;
    sender.answer(this.id, { head, message, trailers });
    this.connection.forget(this);
  }

  /**
   * Sends the trailers and ends the response, after any queued data. If no headers were sent yet, `block` is the entire
   * response.
   */
  sendTrailers(block: Uint8Array): void {
    if (this.localEnded) return;
    if (this.#queue) this.#sendDueEnd = () => this.#sendEnd(block);
    else this.#sendEnd(block);
  }

  /** Ends a response that has no trailers, after any queued data. */
  endAnswer(): void {
    if (this.localEnded) return;
    if (this.#queue) {
      this.#sendDueEnd = () => this.endAnswer();
      return;
    }
    this.#sender.begin(FrameType.DATA, Flag.END_STREAM, this.id, 0);
    this.#answered();
  }

  /** Half-closes the stream on a client, after any queued data. The response can still be received. */
  endRequest(): void {
    if (this.localEnded) return;
    if (this.#queue) {
      this.#sendDueEnd = () => this.endRequest();
      return;
    }
    this.localEnded = true;
    this.#sender.begin(FrameType.DATA, Flag.END_STREAM, this.id, 0);
  }

  /** Sends RST_STREAM and closes the stream immediately in both directions. */
  reset(code: ErrorCode): void {
    if (this.localEnded && this.remoteEnded) return;
    this.#sender.words(FrameType.RST_STREAM, 0, this.id, code);
    this.connection.endedEarly(this);
    this.connection.forget(this);
  }

  /** The number of outgoing bytes that are queued because of flow control or a congested socket. */
  get queuedBytes(): number {
    return this.#queuedBytes;
  }

  /** False if the writer must pause. The receiver's `onWritable` is then called when it can continue. */
  get writable(): boolean {
    const { budget, congested } = this.#sender;
    if (!congested && (this.#queuedBytes === 0 || (this.#queuedBytes <= highWaterBytes && budget?.isTight !== true)))
      return true;
    if (!this.#paused) this.connection.waitForCapacity(this);
    this.#paused = true;
    return false;
  }

  /**
   * Calls the receiver's `onWritable` if the stream can accept data again. Returns false if the stream is still
   * paused, or if the receiver has filled it again.
   */
  resumeIfWritable(): boolean {
    const { budget, congested } = this.#sender;
    if (congested || this.#queuedBytes > (budget?.isTight === true ? 0 : lowWaterBytes)) return false;
    this.#paused = false;
    this.receiver?.onWritable();
    return !this.#paused;
  }

  /** Sends one frame of the queued data. Returns false if a closed window or a congested socket prevents it. */
  sendQueuedFrame(): boolean {
    const sender = this.#sender;
    // Remove a stream whose own window is closed from the blocked set. Otherwise every update of the connection's
    // window would visit all streams that cannot send (CVE-2019-9511).
    if (this.windowBytes <= 0) sender.unblock(this);
    if (sender.congested) return false;
    const length = Math.min(this.#queuedBytes, this.windowBytes, sender.windowBytes, sender.maxFrameBytes);
    if (length <= 0) return false;
    this.windowBytes -= length;
    sender.windowBytes -= length;
    this.sentFrames++;
    this.#sentBytes += length;
    this.#queuedBytes -= length;
    sender.data(this.id, length);
    this.#appendQueued(length);
    sender.flushIfLarge(sender.budget?.isTight === true ? queuedWriteBytes.tightBudget : queuedWriteBytes.usual);
    if (this.#queuedBytes === 0) this.#endQueue();
    if (this.#paused) this.connection.offerCapacity(this);
    return true;
  }

  /**
   * Adjusts the stream's send window by `bytes`, and sends queued data.
   * @returns false if the window now exceeds the maximum size
   */
  widen(bytes: number): boolean {
    this.windowBytes += bytes;
    if (this.windowBytes > maxWindowBytes) return false;
    if (this.#queue) this.#sender.block(this);
    while (this.#queue && this.sendQueuedFrame());
    return true;
  }

  /** Marks the stream as ended in both directions, and discards its queued data. */
  close(): void {
    this.localEnded = true;
    this.remoteEnded = true;
    this.#dropQueue();
    this.onOver?.();
  }

  #dropQueue(): void {
    if (this.#account) for (const piece of this.#queue ?? []) this.#account.remove(piece);
    this.#queue = undefined;
    this.#queueOffset = 0;
    this.#queuedBytes = 0;
    this.#sendDueEnd = undefined;
    this.#sender.unblock(this);
  }

  #openAccount(): Account | undefined {
    const sender = this.#sender;
    return sender.budget?.open({
      // A stream with an open window only waits for its turn on the connection.
      transferredBytes: () => (this.windowBytes > 0 ? sender.sentBytes : this.#sentBytes),
      evict: () => {
        this.#dropQueue();
        this.receiver?.onEvicted?.();
      },
    });
  }

  #sendEnd(block: Uint8Array): void {
    this.headersSent = true;
    this.#sender.headers(this.id, block, { end: true });
    this.#answered();
  }

  #answered(): void {
    this.localEnded = true;
    // If the request is still incomplete, reset the stream with NO_ERROR, so that the client stops sending it.
    if (!this.remoteEnded) {
      this.#sender.words(FrameType.RST_STREAM, 0, this.id, ErrorCode.NO_ERROR);
      this.connection.endedEarly(this);
    }
    this.connection.forget(this);
  }

  #enqueue(...pieces: readonly Uint8Array[]): void {
    this.#queue ??= [];
    this.#account ??= this.#openAccount();
    for (const piece of pieces) {
      if (piece.length === 0) continue;
      this.#queue.push(piece);
      this.#account?.add(piece);
      this.#queuedBytes += piece.length;
    }
    this.#sender.block(this);
    while (this.#queue && this.sendQueuedFrame());
  }

  #appendQueued(length: number): void {
    const queue = this.#queue ?? [];
    let left = length;
    let done = 0;
    for (const piece of queue) {
      if (left === 0) break;
      const from = this.#queueOffset;
      const to = Math.min(piece.length, from + left);
      left -= to - from;
      this.#sender.out.append(from === 0 && to === piece.length ? piece : piece.subarray(from, to));
      this.#queueOffset = to === piece.length ? 0 : to;
      if (to < piece.length) break;
      this.#account?.remove(piece);
      done++;
    }
    queue.splice(0, done);
  }

  #endQueue(): void {
    this.#queue = undefined;
    this.#sender.unblock(this);
    const sendEnd = this.#sendDueEnd;
    this.#sendDueEnd = undefined;
    sendEnd?.();
  }
}

/** The maximum message size for the fast path of `sendAnswer`, which writes a whole response in one step. */
const maxAnswerBytes = 8 * 1024;

function prefixOf(length: number): Buffer {
  const prefix = Buffer.allocUnsafe(messagePrefixBytes);
  writePrefix(prefix, 0, length);
  return prefix;
}
