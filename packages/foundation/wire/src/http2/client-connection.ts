/**
 * Implements the client side of one HTTP/2 connection, which multiplexes any number of requests. It handles the
 * connection-level rules of RFC 9113, including setup and shutdown. Interpreting each response is left to the stream's
 * receiver.
 *
 * Invariants: a receiver gets no more callbacks after `onClosed` or after {@link ClientConnection.close}, and a closed
 * connection leaves no socket or timer behind. Everything that a server can make the client buffer or write is limited
 * (see `limits.ts`).
 */
import type { Duplex } from 'node:stream';
import { InFlightMap, atIterationEnd, deferToEventLoop } from '@flotilla/base';
import {
  answerPing,
  obeySettings,
  takeGoAway,
  takeReset,
  takeSettings,
  takeWindowUpdate,
  writeGoAway,
} from './control-frames.ts';
import { Flusher } from './flusher.ts';
import { type FrameHeader, FrameReader, type FrameTaker } from './frame-reader.ts';
import type { WholeBlock } from './header-assembly.ts';
import { HeaderBlocks } from './header-blocks.ts';
import { Inbound } from './inbound.ts';
import type { ConnectionLimits } from './limits.ts';
import { SlabPool } from './output.ts';
import {
  ConnectionError,
  ErrorCode,
  Flag,
  FrameType,
  SettingId,
  clientPreface,
  maxStreamId,
  maxWindowBytes,
  protocolError,
} from './protocol.ts';
import { Sender } from './sender.ts';
import type { HeaderField } from './static-table.ts';
import { type Ending, Http2Stream, type StreamOwner, type StreamReceiver } from './stream.ts';

/**
 * Receives the headers and body of a response as they arrive. `onEnd` is called if the response ends without trailers.
 * When `onClosed` is called, `stream.ending` holds the reason.
 */
export interface AnswerReceiver extends StreamReceiver {
  /** Called with the response headers or trailers. `ends` is true if they are the last frame of the stream. */
  onHeaders(fields: readonly HeaderField[], options: { readonly ends: boolean }): void;
}

/** The HTTP/2 stream of a request that was sent, on which its response arrives. */
export type OpenRequest = Http2Stream<AnswerReceiver>;

/** Callbacks that notify the owner of a client connection about when it can open requests. */
export interface ConnectionUser {
  /** Called when the server's first SETTINGS have arrived. */
  onReady(): void;
  /** Called when the connection may have capacity for another request, for example because one has finished. */
  onCapacity(): void;
  /**
   * Called when the connection stops accepting new requests. Requests in progress continue, unless the connection was
   * lost.
   */
  onLeaving(reason: Error): void;
}

export interface ClientConnectionOptions {
  /** A socket that is connected or still connecting. The `ClientConnection` takes ownership of it. */
  readonly socket: Duplex;
  readonly limits: ConnectionLimits;
  readonly user?: ConnectionUser;
}

/**
 * The states of a client connection, in order. `leaving` may be skipped.
 * - `open`: accepts new requests.
 * - `leaving`: accepts no new requests, and closes after the last response.
 * - `closed`: the socket has been destroyed.
 */
type State = 'open' | 'leaving' | 'closed';

const maxUnreadAcks = 10_000;

export class ClientConnection implements FrameTaker, StreamOwner {
  readonly socket: Duplex;
  heldBytes = 0;
  readonly #user: ConnectionUser | undefined;
  readonly #streams = new InFlightMap<number, OpenRequest>();
  /** The streams whose writers are paused by backpressure. */
  readonly #paused = new Set<Http2Stream>();
  readonly #sender: Sender;
  readonly #inbound: Inbound;
  readonly #reader = new FrameReader(this);
  readonly #blocks: HeaderBlocks<undefined>;
  #nextStreamId = 1;
  /** The number of PING and SETTINGS acknowledgments that were written since the socket became congested. */
  #unreadAcks = 0;
  /** The server's limit on concurrent streams. */
  #maxStreams: number;
  #state: State = 'open';
  /** The error code and text of the server's GOAWAY frame, formatted as a suffix for error messages. */
  #farewell = '';

  constructor({ socket, limits, user }: ClientConnectionOptions) {
    this.socket = socket;
    this.#user = user;
    this.#maxStreams = limits.maxConcurrentStreams;
    this.#blocks = new HeaderBlocks(limits.maxHeaderListBytes);
    const sender = new Sender({
      socket,
      slabs: new SlabPool(),
      // Flush at the end of the event loop iteration, so that requests are sent together. The server then reads them in
      // one iteration, and the store can commit them in one batch of its log.
      flusher: new Flusher(atIterationEnd),
      // The client keeps reading when its writes are congested. If both ends stopped reading, they would deadlock.
      onCongested: () => undefined,
      onDrained: () => {
        this.#unreadAcks = 0;
        for (const stream of this.#paused) this.offerCapacity(stream);
      },
    });
    this.#sender = sender;
    this.#inbound = new Inbound({
      sender,
      limits,
      giveUp: () => this.#lose(new Error('the server is not responding')),
      isIdle: () => this.isIdle,
    });
    socket.write(clientPreface);
    this.#inbound.announce([SettingId.ENABLE_PUSH, 0]);
    this.#listen();
  }

  get taking(): boolean {
    return this.#state !== 'closed';
  }

  /** True if no request is in progress. */
  get isIdle(): boolean {
    return this.#streams.size === 0;
  }

  /** Whether one more request can be opened now. */
  get hasCapacity(): boolean {
    return this.#state === 'open' && this.#streams.size < this.#maxStreams;
  }

  /**
   * The number of bytes waiting to be written to the socket. Data that is still queued on individual streams is not
   * included.
   */
  get waitingBytes(): number {
    return this.#sender.out.size + this.socket.writableLength;
  }

  /** Opens a stream and sends the request headers. The caller must check `hasCapacity` first. */
  open(head: Uint8Array, receiver: AnswerReceiver): OpenRequest {
    const stream: OpenRequest = new Http2Stream(this.#nextStreamId, this, this.#sender);
    this.#nextStreamId += 2;
    stream.receiver = receiver;
    this.#streams.set(stream.id, stream);
    stream.sendHeaders(head);
    if (this.#nextStreamId > maxStreamId) this.#leave(new Error('stream IDs are exhausted'));
    return stream;
  }

  /** Sends a message and flushes all buffered output immediately, instead of at the end of the event loop iteration. */
  sendNow(stream: OpenRequest, message: Uint8Array): void {
    this.#sender.hold();
    stream.sendMessage(message);
    this.#sender.flush();
  }

  /**
   * Sends a PING and calls `onAnswer` when the server acknowledges it. If several pings are outstanding, only the last
   * one's callback is called.
   */
  ping(onAnswer: () => void): void {
    if (this.#state !== 'closed') this.#inbound.keepAlive.ask(onAnswer);
  }

  /** Stops accepting new requests, and closes the connection once the requests in progress have finished. */
  closeWhenIdle(): void {
    if (this.#state === 'open') this.#state = 'leaving';
    if (this.#streams.size === 0) this.close();
  }

  /** Closes the connection immediately and cancels the requests in progress. */
  close(): void {
    if (this.#state === 'closed') return;
    this.#state = 'closed';
    this.#inbound.keepAlive.stop();
    for (const stream of this.#streams.values()) stream.reset(ErrorCode.CANCEL);
    this.#sender.flush();
    this.socket.destroy();
  }

  takeData({ flags, streamId }: FrameHeader, bytes: Buffer, start: number, end: number, whole: boolean): void {
    this.#inbound.data(streamId, end - start);
    this.#data(streamId, bytes, start, end);
    if (whole && (flags & Flag.END_STREAM) !== 0) this.#endAnswer(streamId);
  }

  takeFrame(header: FrameHeader, bytes: Buffer, start: number, end: number): void {
    const { type, streamId } = header;
    this.#inbound.checkOrder(type, streamId);
    switch (type) {
      case FrameType.DATA:
        return this.#paddedData(header, bytes, start, end);
      case FrameType.HEADERS:
        return this.#block(this.#inbound.headers.headers(header, bytes, start, end));
      case FrameType.CONTINUATION:
        return this.#block(this.#inbound.headers.continuation(header, bytes, start, end));
      case FrameType.RST_STREAM:
        return this.#reset(streamId, takeReset(bytes.subarray(start, end)));
      case FrameType.SETTINGS:
        return this.#settings(header, bytes.subarray(start, end));
      case FrameType.PUSH_PROMISE:
        throw protocolError('PUSH_PROMISE although push is disabled');
      case FrameType.PING:
        return this.#ping(header, bytes.subarray(start, end));
      case FrameType.GOAWAY:
        return this.#goAway(header, bytes.subarray(start, end));
      case FrameType.WINDOW_UPDATE:
        return this.#windowUpdate(header, bytes, start, end);
      default:
        this.#inbound.flood.count();
    }
  }

  /** Removes a stream from the connection after the stream has ended. */
  forget(stream: Http2Stream): void {
    if (!this.#streams.delete(stream.id)) return;
    this.#paused.delete(stream);
    stream.close();
    if (this.#state !== 'open' && this.#streams.size === 0) this.close();
    else this.#user?.onCapacity();
  }

  /**
   * Does nothing. The client need not track streams that it ended early, because it ignores late frames for any closed
   * stream.
   */
  endedEarly(): void {}

  waitForCapacity(stream: Http2Stream): void {
    this.#paused.add(stream);
  }

  offerCapacity(stream: Http2Stream): void {
    if (this.#paused.has(stream) && stream.resumeIfWritable()) this.#paused.delete(stream);
  }

  #listen(): void {
    const { socket } = this;
    const gone = (): void => this.#lose(new Error(`the server closed the connection${this.#farewell}`));
    socket.on('data', (chunk: Buffer) => this.#read(chunk));
    socket.on('error', (error) => this.#lose(error));
    socket.on('end', gone);
    socket.on('close', gone);
    if (socket.destroyed) deferToEventLoop(gone);
  }

  #read(chunk: Buffer): void {
    if (this.#state === 'closed') return;
    this.#inbound.keepAlive.heard();
    try {
      this.#reader.read(chunk);
    } catch (error) {
      if (!(error instanceof ConnectionError)) throw error;
      const { code, message } = error;
      writeGoAway(this.#sender, { lastStreamId: 0, code, text: message });
      this.#end({ kind: 'broken', error });
    }
  }

  /**
   * Returns the open stream with this ID, or undefined if the stream has already closed.
   * @throws ConnectionError if the client never opened that stream
   */
  #streamOf(streamId: number): OpenRequest | undefined {
    const stream = this.#streams.get(streamId);
    if (stream || (streamId < this.#nextStreamId && streamId % 2 === 1)) return stream;
    throw protocolError(`frame on idle stream ${streamId}`);
  }

  #paddedData({ flags, streamId }: FrameHeader, bytes: Buffer, start: number, end: number): void {
    const padding = this.#inbound.paddedData(bytes, start, end);
    const stream = this.#streamOf(streamId);
    if (stream) {
      this.#arrived(stream, 1 + padding);
      stream.consumed(1 + padding);
    }
    this.#data(streamId, bytes, start + 1, end - padding);
    if ((flags & Flag.END_STREAM) !== 0) this.#endAnswer(streamId);
  }

  #data(streamId: number, bytes: Buffer, start: number, end: number): void {
    const stream = this.#streamOf(streamId);
    if (start === end) return this.#inbound.flood.count();
    if (!stream) return;
    this.#arrived(stream, end - start);
    stream.receiver?.onData(bytes, start, end);
  }

  #arrived(stream: OpenRequest, length: number): void {
    this.heldBytes += length;
    if (stream.arrived(length)) return;
    throw new ConnectionError(ErrorCode.FLOW_CONTROL_ERROR, 'stream flow-control window exceeded');
  }

  /**
   * Decodes a response's header block and passes it to the stream's receiver.
   * @param whole the complete block, or undefined if CONTINUATION frames are still expected
   */
  #block(whole: WholeBlock | undefined): void {
    if (!whole) return;
    const { streamId, endStream, bytes, start, end } = whole;
    const stream = this.#streamOf(streamId);
    // Decode the block even if its stream is closed, to keep the HPACK dynamic table in sync with the server's.
    const { fields, tooLarge } = this.#blocks.read(bytes, start, end);
    if (tooLarge) throw new ConnectionError(ErrorCode.ENHANCE_YOUR_CALM, 'header list too large');
    if (!fields.every(({ sound }) => sound)) throw protocolError('invalid header field');
    // Count informational (1xx) responses toward the flood limit, because a server could otherwise send them endlessly.
    if (fields[0]?.name === ':status' && fields[0].value.startsWith('1')) this.#inbound.flood.count();
    if (!stream) return;
    if (endStream) this.#answered(stream);
    stream.receiver?.onHeaders(fields, { ends: endStream });
  }

  #endAnswer(streamId: number): void {
    const stream = this.#streams.get(streamId);
    if (!stream) return;
    this.#answered(stream);
    stream.receiver?.onEnd();
  }

  /**
   * Closes a stream whose response is complete. If the request is still being sent, the stream is reset, because the
   * server no longer needs the rest.
   */
  #answered(stream: OpenRequest): void {
    stream.remoteEnded = true;
    if (stream.open) stream.reset(ErrorCode.NO_ERROR);
    else this.forget(stream);
  }

  #reset(streamId: number, code: number): void {
    const stream = this.#streamOf(streamId);
    if (!stream) return;
    const isRefused = code === ErrorCode.REFUSED_STREAM;
    this.#fail(stream, isRefused ? { kind: 'refused', reason: 'REFUSED_STREAM' } : { kind: 'reset', code });
  }

  /** Fails a request that will get no response, and notifies its receiver. */
  #fail(stream: OpenRequest, ending: Ending): void {
    stream.ending = ending;
    this.forget(stream);
    stream.receiver?.onClosed();
  }

  #settings(header: FrameHeader, payload: Buffer): void {
    const settings = takeSettings(header, payload);
    if (!settings) return;
    const { initialWindowBytes, maxConcurrentStreams } = settings;
    this.#countAnswered(initialWindowBytes === undefined ? 0 : this.#streams.size);
    const sender = this.#sender;
    obeySettings(sender, settings);
    if (maxConcurrentStreams !== undefined) this.#maxStreams = maxConcurrentStreams;
    if (initialWindowBytes !== undefined) {
      const change = initialWindowBytes - sender.initialWindowBytes;
      sender.initialWindowBytes = initialWindowBytes;
      for (const stream of this.#streams.values()) widenStream(stream, change);
    }
    if (this.#inbound.hasPeerSettings) return this.#user?.onCapacity();
    this.#inbound.connected();
    this.#user?.onReady();
  }

  #ping(header: FrameHeader, payload: Buffer): void {
    if (this.#inbound.ping(header, payload) === 'answer') return;
    this.#countAnswered(0);
    answerPing(this.#sender, payload);
  }

  /**
   * Counts a received frame that requires an acknowledgment. The client never stops reading, so it must limit the
   * acknowledgments that pile up when the server does not read them.
   */
  #countAnswered(visitedStreams: number): void {
    this.#inbound.flood.count(visitedStreams);
    if (this.#sender.congested && ++this.#unreadAcks > maxUnreadAcks) {
      throw new ConnectionError(ErrorCode.ENHANCE_YOUR_CALM, 'the server does not read our acknowledgements');
    }
  }

  /**
   * Handles a GOAWAY frame. Requests that the server has not processed fail as refused, and all other requests
   * continue.
   */
  #goAway(header: FrameHeader, payload: Buffer): void {
    const { lastStreamId, code, text } = takeGoAway(header, payload);
    this.#inbound.flood.count(this.#streams.size);
    this.#farewell = ` (GOAWAY ${code}${text === '' ? '' : `: ${text}`})`;
    this.#leave(new Error(`the server sent GOAWAY${this.#farewell}`));
    const ending: Ending = { kind: 'refused', reason: `it is closing the connection${this.#farewell}` };
    for (const stream of this.#streams.values()) if (stream.id > lastStreamId) this.#fail(stream, ending);
  }

  #windowUpdate(header: FrameHeader, bytes: Buffer, start: number, end: number): void {
    const increment = takeWindowUpdate(header, bytes, start, end);
    if (header.streamId === 0) return this.#sender.widen(increment);
    const stream = this.#streamOf(header.streamId);
    if (increment === 0) throw protocolError('WINDOW_UPDATE with a zero increment');
    if (stream) widenStream(stream, increment);
  }

  #leave(reason: Error): void {
    if (this.#state !== 'open') return;
    this.#state = 'leaving';
    this.#user?.onLeaving(reason);
    if (this.#streams.size === 0) this.close();
  }

  #lose(error: Error): void {
    this.#end({ kind: 'lost', error });
  }

  #end(ending: Exclude<Ending, { readonly kind: 'refused' | 'reset' }>): void {
    if (this.#state === 'closed') return;
    const streams = [...this.#streams.values()];
    const isNews = this.#state === 'open';
    this.close();
    if (isNews) this.#user?.onLeaving(ending.error);
    for (const stream of streams) {
      stream.ending = ending;
      stream.receiver?.onClosed();
    }
  }
}

function widenStream(stream: OpenRequest, change: number): void {
  if (stream.widen(change)) return;
  throw new ConnectionError(ErrorCode.FLOW_CONTROL_ERROR, `stream window exceeds ${maxWindowBytes}`);
}
