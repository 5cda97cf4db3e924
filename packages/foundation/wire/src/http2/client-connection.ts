/**
 * One HTTP/2 connection of a client, with any number of requests on it. The rules of RFC 9113 that concern the
 * connection, its beginning and its end; the receivers interpret the answers.
 *
 * Invariants: a receiver hears nothing more after `onClosed`, nor after {@link ClientConnection.close}, and no socket
 * or timer is left then; whatever a server can make us keep or write has a limit (`limits.ts`).
 */
import type { Duplex } from 'node:stream';
import { InFlightMap, atTurnEnd } from '@flotilla/base';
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
 * The answer's receiver: it gets headers and bytes as they arrive. `onEnd` ends an answer without trailers; at `onClosed`,
 * `stream.ending` holds the reason.
 */
export interface AnswerReceiver extends StreamReceiver {
  /** The head of the answer, or its trailers; `ends` when nothing follows. */
  onHeaders(fields: readonly HeaderField[], options: { readonly ends: boolean }): void;
}

/** A request that was sent, and its answer. */
export type OpenRequest = Http2Stream<AnswerReceiver>;

/** The connection's user: it opens requests on the connection. */
export interface ConnectionUser {
  /** Called when the server's first SETTINGS have arrived. */
  onReady(): void;
  /** A request has come to its end: there is room for another. */
  onCapacity(): void;
  /** Called when no more requests can be opened. Running ones continue, unless the connection is lost. */
  onLeaving(reason: Error): void;
}

export interface ClientConnectionOptions {
  /** A socket that is connected or connecting. The connection owns it from now on. */
  readonly socket: Duplex;
  readonly limits: ConnectionLimits;
  readonly user?: ConnectionUser;
}

/**
 * The states of a connection, in this order; `leaving` may be skipped.
 * - `open`: takes requests
 * - `leaving`: takes no more requests, and ends with the last answer
 * - `closed`
 */
type State = 'open' | 'leaving' | 'closed';

const maxUnreadAcks = 10_000;

export class ClientConnection implements FrameTaker, StreamOwner {
  readonly socket: Duplex;
  heldBytes = 0;
  readonly #user: ConnectionUser | undefined;
  readonly #streams = new InFlightMap<number, OpenRequest>();
  /** The streams whose writers are paused. */
  readonly #paused = new Set<Http2Stream>();
  readonly #sender: Sender;
  readonly #inbound: Inbound;
  readonly #reader = new FrameReader(this);
  readonly #blocks: HeaderBlocks<undefined>;
  #nextStreamId = 1;
  /** The acknowledgements that were written since the socket became congested. */
  #unreadAcks = 0;
  /** How many requests the server takes at a time. */
  #maxStreams: number;
  #state: State = 'open';
  /** The text of the server's GOAWAY. */
  #farewell = '';

  constructor({ socket, limits, user }: ClientConnectionOptions) {
    this.socket = socket;
    this.#user = user;
    this.#maxStreams = limits.maxConcurrentStreams;
    this.#blocks = new HeaderBlocks(limits.maxHeaderListBytes);
    const sender = new Sender({
      socket,
      slabs: new SlabPool(),
      // A server makes a call for each request that it reads in a turn. Calls that arrive together share a round of the store's log.
      flusher: new Flusher(atTurnEnd),
      // Keep reading: if both ends stopped reading, they would wait for each other.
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

  /** Whether no request is under way. */
  get isIdle(): boolean {
    return this.#streams.size === 0;
  }

  /** Whether one more request can be opened now. */
  get hasCapacity(): boolean {
    return this.#state === 'open' && this.#streams.size < this.#maxStreams;
  }

  /** Bytes that wait to be written to the socket, not counting those that are queued at their streams. */
  get waitingBytes(): number {
    return this.#sender.out.size + this.socket.writableLength;
  }

  /** Sends a request's header block. The caller has seen that there is room. */
  open(head: Uint8Array, receiver: AnswerReceiver): OpenRequest {
    const stream: OpenRequest = new Http2Stream(this.#nextStreamId, this, this.#sender);
    this.#nextStreamId += 2;
    stream.receiver = receiver;
    this.#streams.set(stream.id, stream);
    stream.sendHeaders(head);
    if (this.#nextStreamId > maxStreamId) this.#leave(new Error('stream IDs are exhausted'));
    return stream;
  }

  /** Sends a message, and what waits, at once and not at the end of the turn. */
  sendNow(stream: OpenRequest, message: Uint8Array): void {
    this.#sender.hold();
    stream.sendMessage(message);
    this.#sender.flush();
  }

  /** Calls back when the server has answered, which it does at once; the last one asked for counts. */
  ping(onAnswer: () => void): void {
    if (this.#state !== 'closed') this.#inbound.keepAlive.ask(onAnswer);
  }

  /** Ends the connection once the requests that are under way have their answers. */
  closeWhenIdle(): void {
    if (this.#state === 'open') this.#state = 'leaving';
    if (this.#streams.size === 0) this.close();
  }

  /** Ends the connection; requests that are under way are given up. */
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

  /** Called by a stream that is over. */
  forget(stream: Http2Stream): void {
    if (!this.#streams.delete(stream.id)) return;
    this.#paused.delete(stream);
    stream.close();
    if (this.#state !== 'open' && this.#streams.size === 0) this.close();
    else this.#user?.onCapacity();
  }

  /** The connection ignores frames that still arrive for a stream that is over, whichever side ended the stream. */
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
    if (socket.destroyed) setImmediate(gone);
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

  /** Returns undefined for a stream that is over. */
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

  /** @param whole undefined while the block is incomplete. */
  #block(whole: WholeBlock | undefined): void {
    if (!whole) return;
    const { streamId, endStream, bytes, start, end } = whole;
    const stream = this.#streamOf(streamId);
    // Decode the block even if its stream is over, to keep the HPACK table in step.
    const { fields, tooLarge } = this.#blocks.read(bytes, start, end);
    if (tooLarge) throw new ConnectionError(ErrorCode.ENHANCE_YOUR_CALM, 'header list too large');
    if (!fields.every(({ sound }) => sound)) throw protocolError('invalid header field');
    // Informational responses may come in any number.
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

  /** The answer is complete, so the rest of the request is not needed. */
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

  /** A request will not be answered. */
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

  /** Counts a frame that we must acknowledge. A client never stops reading, so it limits what a server leaves unread. */
  #countAnswered(visitedStreams: number): void {
    this.#inbound.flood.count(visitedStreams);
    if (this.#sender.congested && ++this.#unreadAcks > maxUnreadAcks) {
      throw new ConnectionError(ErrorCode.ENHANCE_YOUR_CALM, 'the server does not read our acknowledgements');
    }
  }

  /** Handles GOAWAY. Requests continue, except those that the server says it has not processed. */
  #goAway(header: FrameHeader, payload: Buffer): void {
    const { lastStreamId, code, text } = takeGoAway(header, payload);
    this.#inbound.flood.count(this.#streams.size);
    this.#farewell = ` (GOAWAY ${code}${text === '' ? '' : `: ${text}`})`;
    this.#leave(new Error(`the server sent GOAWAY${this.#farewell}`));
    const ending: Ending = { kind: 'refused', reason: `it goes${this.#farewell}` };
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
