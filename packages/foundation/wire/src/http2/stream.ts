/**
 * One HTTP/2 stream, on a server or a client. Incoming data goes to the stream's receiver. Outgoing data is sent at
 * once as far as the windows allow, and is queued here otherwise.
 *
 * Invariant: a stream with queued data and an open window is among the sender's blocked streams. The end of the stream is
 * sent after all DATA.
 */
import type { Duplex } from 'node:stream';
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

/** Bytes that a peer may send on a stream before they are taken. */
export const streamWindowBytes = 1024 * 1024;
/** Above this, a stream's writer is to pause. */
const highWaterBytes = 256 * 1024;
const lowWaterBytes = 64 * 1024;
/** Frames that exist already are written in pieces of about this size. */
const queuedWriteBytes = 256 * 1024;
/** A frame of a run; every peer takes one of this size. */
const runFrameBytes = defaultMaxFrameBytes;

/** The receiver of a request: it gets the message's bytes as they arrive. */
export interface StreamReceiver {
  /** A fragment of the body: `bytes[start, end)`. It counts against the stream's window until `stream.consumed`. */
  onData(bytes: Buffer, start: number, end: number): void;
  /** The request has arrived whole. */
  onEnd(): void;
  /** Called when the stream ends before its answer is complete: the peer reset it, or the connection was lost. */
  onClosed(): void;
  /** Called when the stream can take data again, after {@link Http2Stream.writable} was false. */
  onWritable(): void;
  /** Whether the request is a stream that may take any time. Otherwise it must be complete soon. */
  readonly takesStream?: boolean;
}

/**
 * Why an answer did not come to its end.
 * - `refused`: the server has not looked at the request
 * - `reset`: the server gave up the stream
 * - `lost`: the connection ended, or never came to be
 * - `broken`: the server broke a rule
 */
export type Ending =
  | { readonly kind: 'refused'; readonly reason: string }
  | { readonly kind: 'reset'; readonly code: number }
  | { readonly kind: 'lost'; readonly error: Error }
  | { readonly kind: 'broken'; readonly error: ConnectionError };

/** The connection, as far as a stream needs it. */
export interface StreamOwner {
  readonly socket: Duplex;
  /** Bytes that arrived and that nobody has taken yet, over all streams. */
  heldBytes: number;
  /** The stream is over. */
  forget(stream: Http2Stream): void;
  /** We ended a stream that its client may still send on. */
  endedEarly(stream: Http2Stream): void;
  /** Registers a stream to be notified when it may write again. */
  waitForCapacity(stream: Http2Stream): void;
  /** Notifies the stream if it may write again. */
  offerCapacity(stream: Http2Stream): void;
}

export class Http2Stream<Receiver extends StreamReceiver = StreamReceiver> {
  readonly id: number;
  readonly connection: StreamOwner;
  receiver: Receiver | undefined;
  /** The peer's window for this stream. */
  windowBytes: number;
  /** Whether the peer, and whether this side, has sent everything. The stream is over when both have. */
  remoteEnded = false;
  localEnded = false;
  /** Bytes of the body that are still to come, when the client said how many. */
  expectedBytes: number | undefined;
  /** Bytes that arrived and that nobody has taken yet. */
  heldBytes = 0;
  headersSent = false;
  /** Called once when the stream is over: its answer has left, or nobody waits for it any more. */
  onOver: (() => void) | undefined;
  /** Why a request did not come to its end; set before `onClosed`, at a client. */
  ending: Ending | undefined;
  /** The number of queued frames that were sent so far. */
  sentFrames = 0;
  readonly #sender: Sender;
  /** The bytes that the peer may still send, and those of its window that are to be given back. */
  #creditBytes = streamWindowBytes;
  #owedBytes = 0;
  #queue: Uint8Array[] | undefined;
  #queueOffset = 0;
  #queuedBytes = 0;
  /** Sends the end once nothing waits. */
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

  /** Counts bytes that arrive; false when they are more than allowed. */
  arrived(bytes: number): boolean {
    this.#creditBytes -= bytes;
    this.heldBytes += bytes;
    return this.#creditBytes >= 0;
  }

  /** Counts memory that a request takes beyond the bytes that arrived. It is held until `released`. */
  hold(bytes: number): void {
    if (this.localEnded && this.remoteEnded) return;
    this.heldBytes += bytes;
    this.connection.heldBytes += bytes;
  }

  /** The receiver has taken bytes, and more may come. */
  consumed(bytes: number): void {
    this.released(bytes);
    this.credit(bytes);
  }

  /** Bytes no longer count as held. */
  released(bytes: number): void {
    // The bytes of a closed stream were already released when it closed.
    const held = Math.min(bytes, this.heldBytes);
    this.heldBytes -= held;
    this.connection.heldBytes -= held;
  }

  /** Lets the peer send as many bytes more. */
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

  /** A message with gRPC's prefix of five bytes. */
  sendMessage(message: Uint8Array): void {
    if (this.localEnded) return;
    if (this.#takes(message)) this.#writeMessage(message, 0);
    else this.#enqueue(prefixOf(message.length), message);
  }

  /** The last message of a request, and its end: in one frame, if it fits. */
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

  /** Whether a message can leave now, in one frame. */
  #takes({ length }: Uint8Array): boolean {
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

  /** Bytes of an answer that is no gRPC message. */
  sendBody(pieces: readonly Uint8Array[]): void {
    if (!this.localEnded) this.#enqueue(...pieces);
  }

  /** One message that is made of several pieces. @param length of all of them */
  sendParts(parts: readonly Uint8Array[], length: number): void {
    if (!this.localEnded) this.#enqueue(prefixOf(length), ...parts);
  }

  /** Messages that are alike, each with gRPC's prefix. */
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

  /** A whole answer of one message. */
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

  /** The end of the answer. Without a message before, the block is all of it. */
  sendTrailers(block: Uint8Array): void {
    if (this.localEnded) return;
    if (this.#queue) this.#sendDueEnd = () => this.#sendEnd(block);
    else this.#sendEnd(block);
  }

  /** The end of an answer without trailers. */
  endAnswer(): void {
    if (this.localEnded) return;
    if (this.#queue) {
      this.#sendDueEnd = () => this.endAnswer();
      return;
    }
    this.#sender.begin(FrameType.DATA, Flag.END_STREAM, this.id, 0);
    this.#answered();
  }

  /** The end of a request; its answer may go on. */
  endRequest(): void {
    if (this.localEnded) return;
    if (this.#queue) {
      this.#sendDueEnd = () => this.endRequest();
      return;
    }
    this.localEnded = true;
    this.#sender.begin(FrameType.DATA, Flag.END_STREAM, this.id, 0);
  }

  /** Ends the stream at once, both ways. */
  reset(code: ErrorCode): void {
    if (this.localEnded && this.remoteEnded) return;
    this.#sender.words(FrameType.RST_STREAM, 0, this.id, code);
    this.connection.endedEarly(this);
    this.connection.forget(this);
  }

  /** Bytes that wait for a window. */
  get queuedBytes(): number {
    return this.#queuedBytes;
  }

  /** False when the writer is to pause until `onWritable`. */
  get writable(): boolean {
    if (this.#queuedBytes <= highWaterBytes && !this.#sender.congested) return true;
    if (!this.#paused) this.connection.waitForCapacity(this);
    this.#paused = true;
    return false;
  }

  /** Notifies the receiver if it may write again. Returns whether it did. */
  resumeIfWritable(): boolean {
    if (this.#queuedBytes > lowWaterBytes || this.#sender.congested) return false;
    this.#paused = false;
    this.receiver?.onWritable();
    return true;
  }

  /** Sends one frame of what waits; false when the window or the socket takes none. */
  sendQueuedFrame(): boolean {
    const sender = this.#sender;
    // Otherwise each update of the connection's window would visit all streams that can't send (CVE-2019-9511).
    if (this.windowBytes <= 0) sender.unblock(this);
    if (sender.congested) return false;
    const length = Math.min(this.#queuedBytes, this.windowBytes, sender.windowBytes, sender.maxFrameBytes);
    if (length <= 0) return false;
    this.windowBytes -= length;
    sender.windowBytes -= length;
    this.sentFrames++;
    this.#queuedBytes -= length;
    sender.data(this.id, length);
    this.#appendQueued(length);
    sender.flushIfLarge(queuedWriteBytes);
    if (this.#queuedBytes === 0) this.#endQueue();
    if (this.#paused) this.connection.offerCapacity(this);
    return true;
  }

  /** @returns false for a window that is too large. */
  widen(bytes: number): boolean {
    this.windowBytes += bytes;
    if (this.windowBytes > maxWindowBytes) return false;
    if (this.#queue) this.#sender.block(this);
    while (this.#queue && this.sendQueuedFrame());
    return true;
  }

  /** Nothing more is sent or heard. */
  close(): void {
    this.localEnded = true;
    this.remoteEnded = true;
    this.#queue = undefined;
    this.#queuedBytes = 0;
    this.#sendDueEnd = undefined;
    this.#sender.unblock(this);
    this.onOver?.();
  }

  #sendEnd(block: Uint8Array): void {
    this.headersSent = true;
    this.#sender.headers(this.id, block, { end: true });
    this.#answered();
  }

  #answered(): void {
    this.localEnded = true;
    // The client need not send the rest of its request.
    if (!this.remoteEnded) {
      this.#sender.words(FrameType.RST_STREAM, 0, this.id, ErrorCode.NO_ERROR);
      this.connection.endedEarly(this);
    }
    this.connection.forget(this);
  }

  #enqueue(...pieces: readonly Uint8Array[]): void {
    this.#queue ??= [];
    for (const piece of pieces) {
      if (piece.length === 0) continue;
      this.#queue.push(piece);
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
      if (to === piece.length) done++;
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

/** Larger ones are not written in one go. */
const maxAnswerBytes = 8 * 1024;

function prefixOf(length: number): Buffer {
  const prefix = Buffer.allocUnsafe(messagePrefixBytes);
  writePrefix(prefix, 0, length);
  return prefix;
}
