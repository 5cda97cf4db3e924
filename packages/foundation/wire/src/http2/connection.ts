/**
 * Implements the server side of one HTTP/2 connection over any kind of socket. It dispatches incoming frames and
 * handles the connection-level rules of RFC 9113, including setup and shutdown. Streams are handled in `requests.ts`
 * and output in `sender.ts`. Server push, priorities and extensions are not implemented, and the peer's frames and
 * settings for them are ignored.
 *
 * Invariants: a protocol violation ends the stream or the connection, and is never thrown to the caller. Everything
 * that a peer can make the server buffer or write is limited (see `limits.ts`).
 */
import type { Duplex } from 'node:stream';
import type { ClientBudget } from '@flotilla/base';
import {
  answerPing,
  obeySettings,
  takeGoAway,
  takeReset,
  takeSettings,
  takeWindowUpdate,
  writeGoAway,
} from './control-frames.ts';
import { type FrameHeader, FrameReader, type FrameTaker } from './frame-reader.ts';
import type { Flusher } from './flusher.ts';
import { Inbound } from './inbound.ts';
import { type ConnectionLimits, StallCounter } from './limits.ts';
import type { SlabPool } from './output.ts';
import {
  ConnectionError,
  ErrorCode,
  Flag,
  FrameType,
  SettingId,
  clientPreface,
  maxStreamId,
  protocolError,
} from './protocol.ts';
import { type ReadSlice, fullChunkBytes } from './read-slice.ts';
import { type Application, Requests } from './requests.ts';
import { Sender } from './sender.ts';

export interface ConnectionOptions<Route> {
  readonly socket: Duplex;
  readonly application: Application<Route>;
  readonly limits: ConnectionLimits;
  readonly slabs: SlabPool;
  readonly flusher: Flusher;
  readonly budget: ClientBudget | undefined;
  readonly readSlice: ReadSlice | undefined;
  readonly onClosed: () => void;
  /** Called with unexpected errors, which indicate a bug in the server rather than a misbehaving peer. */
  readonly onBug: (error: unknown) => void;
}

/**
 * The states of a server connection, in order. Some may be skipped.
 * - `open`: serves requests normally.
 * - `draining`: has sent a first GOAWAY, but still accepts the streams that are already in flight.
 * - `refusing`: finishes its existing streams, rejects new ones, and closes when idle.
 * - `closed`: serves nothing.
 */
type State = 'open' | 'draining' | 'refusing' | 'closed';

export class ServerConnection<Route> implements FrameTaker {
  readonly #socket: Duplex;
  readonly #limits: ConnectionLimits;
  readonly #onClosed: () => void;
  readonly #onBug: (error: unknown) => void;
  readonly #readSlice: ReadSlice | undefined;
  readonly #sender: Sender;
  readonly #inbound: Inbound;
  readonly #requests: Requests<Route>;
  readonly #reader = new FrameReader(this);
  /**
   * Measures how long the connection has had no requests. `#unread` measures how long the peer has not read any output.
   */
  readonly #idleness = new StallCounter();
  readonly #unread = new StallCounter();
  #state: State = 'open';
  #prefaceBytes = 0;

  constructor(options: ConnectionOptions<Route>) {
    const { socket, application, limits, slabs, flusher } = options;
    this.#socket = socket;
    this.#limits = limits;
    this.#readSlice = options.readSlice;
    this.#onClosed = options.onClosed;
    this.#onBug = options.onBug;
    const sender = new Sender({
      socket,
      slabs,
      flusher,
      budget: options.budget,
      // Stop reading while the output is congested, so that a client that does not read its responses cannot send more
      // requests.
      onCongested: () => socket.pause(),
      onDrained: () => {
        socket.resume();
        this.#requests.offerCapacityToAll();
      },
    });
    this.#sender = sender;
    this.#inbound = new Inbound({ sender, limits, giveUp: () => socket.destroy() });
    const onIdle = (): void => this.#endIfIdle();
    this.#requests = new Requests({ socket, application, limits, sender, flood: this.#inbound.flood, onIdle });
    this.#inbound.announce([SettingId.MAX_CONCURRENT_STREAMS, limits.maxConcurrentStreams]);
    socket.on('data', (chunk: Buffer) => this.#read(chunk));
    socket.on('end', () => socket.end());
    socket.on('error', () => socket.destroy());
    socket.on('close', () => this.#close());
    socket.resume();
    if (socket.destroyed) this.#close();
  }

  get taking(): boolean {
    return this.#state !== 'closed';
  }

  /**
   * Starts a graceful shutdown. The connection stops accepting new streams, and closes when the existing ones have
   * finished.
   */
  shutDown(): void {
    if (this.#state !== 'open') return;
    this.#state = 'draining';
    // A first GOAWAY still allows new streams, because some may be in transit. A ping follows, and new streams are
    // refused only once it is acknowledged.
    this.#sendGoAway(maxStreamId, ErrorCode.NO_ERROR, '');
    this.#inbound.keepAlive.ask(() => this.#refuseNew());
  }

  /**
   * Ends the streams, or the whole connection, if they have made no progress during the last `maxLooks` checks. Each
   * call of this method is one check, and the server calls it at regular intervals. An idle connection first gets a
   * GOAWAY, and is closed after another `maxLooks` checks.
   */
  endStale(maxLooks: number): void {
    try {
      this.#requests.endStale(maxLooks);
    } catch (error) {
      return this.#fail(error);
    }
    const { writableLength } = this.#socket;
    const isUnread = this.#unread.look(writableLength) >= maxLooks && writableLength > 0;
    const idleLooks = this.#idleness.look(this.#requests.idle ? this.#requests.lastStreamId : -1);
    if (isUnread || (this.#requests.idle && idleLooks >= 2 * maxLooks)) this.destroy();
    else if (this.#requests.idle && idleLooks >= maxLooks) this.shutDown();
  }

  /** Closes the connection immediately. */
  destroy(): void {
    this.#sender.flush();
    this.#socket.destroy();
    this.#close();
  }

  takeData({ flags, streamId }: FrameHeader, bytes: Buffer, start: number, end: number, whole: boolean): void {
    this.#inbound.data(streamId, end - start);
    this.#requests.data(streamId, bytes, start, end, whole && (flags & Flag.END_STREAM) !== 0);
  }

  takeFrame(header: FrameHeader, bytes: Buffer, start: number, end: number): void {
    const { type, streamId } = header;
    this.#inbound.checkOrder(type, streamId);
    switch (type) {
      case FrameType.DATA:
        return this.#paddedData(header, bytes, start, end);
      case FrameType.HEADERS:
        return this.#takeHeaders(header, bytes, start, end);
      case FrameType.PRIORITY:
        return this.#requests.priority(streamId, bytes, start, end);
      case FrameType.RST_STREAM:
        takeReset(bytes.subarray(start, end));
        return this.#requests.reset(streamId);
      case FrameType.SETTINGS:
        return this.#settings(header, bytes.subarray(start, end));
      case FrameType.PUSH_PROMISE:
        throw protocolError('PUSH_PROMISE from a client');
      case FrameType.PING:
        return this.#ping(header, bytes.subarray(start, end));
      case FrameType.GOAWAY:
        takeGoAway(header, bytes.subarray(start, end));
        return this.#inbound.flood.count();
      case FrameType.WINDOW_UPDATE:
        return this.#windowUpdate(header, bytes, start, end);
      case FrameType.CONTINUATION:
        return this.#takeContinuation(header, bytes, start, end);
      default:
        this.#inbound.flood.count();
    }
  }

  #read(chunk: Buffer): void {
    if (this.#state === 'closed') return;
    this.#inbound.keepAlive.heard();
    const slice = chunk.length >= fullChunkBytes ? this.#readSlice : undefined;
    const beganMs = slice ? performance.now() : 0;
    try {
      const at = this.#prefaceBytes < clientPreface.length ? this.#readPreface(chunk) : 0;
      this.#reader.read(at === 0 ? chunk : chunk.subarray(at));
      this.#requests.account(chunk.length);
      if (slice?.spend({ durationMs: performance.now() - beganMs, bytes: chunk.length }, this.#readOn) === true)
        this.#socket.pause();
    } catch (error) {
      this.#fail(error);
    }
  }

  readonly #readOn = (): void => {
    if (!this.#sender.congested) this.#socket.resume();
  };

  #readPreface(chunk: Buffer): number {
    const from = this.#prefaceBytes;
    const length = Math.min(chunk.length, clientPreface.length - from);
    if (clientPreface.compare(chunk, 0, length, from, from + length) !== 0)
      throw protocolError('invalid connection preface');
    this.#prefaceBytes += length;
    return length;
  }

  #paddedData({ flags, streamId }: FrameHeader, bytes: Buffer, start: number, end: number): void {
    const padding = this.#inbound.paddedData(bytes, start, end);
    this.#requests.padding(streamId, 1 + padding);
    this.#requests.data(streamId, bytes, start + 1, end - padding, (flags & Flag.END_STREAM) !== 0);
  }

  #takeHeaders(header: FrameHeader, bytes: Buffer, start: number, end: number): void {
    if (header.streamId % 2 === 0) throw protocolError('HEADERS with an even stream ID');
    const block = this.#inbound.headers.headers(header, bytes, start, end);
    if (block) this.#requests.block(block);
  }

  #takeContinuation(header: FrameHeader, bytes: Buffer, start: number, end: number): void {
    const block = this.#inbound.headers.continuation(header, bytes, start, end);
    if (block) this.#requests.block(block);
  }

  #settings(header: FrameHeader, payload: Buffer): void {
    const settings = takeSettings(header, payload);
    if (!settings) return;
    this.#inbound.connected();
    this.#inbound.flood.count();
    if (settings.initialWindowBytes !== undefined) this.#requests.changeWindows(settings.initialWindowBytes);
    obeySettings(this.#sender, settings);
  }

  #ping(header: FrameHeader, payload: Buffer): void {
    if (this.#inbound.ping(header, payload) === 'answer') return;
    this.#inbound.flood.countPing({ excused: this.#sender.wroteAnswers });
    this.#sender.wroteAnswers = false;
    answerPing(this.#sender, payload);
  }

  #windowUpdate(header: FrameHeader, bytes: Buffer, start: number, end: number): void {
    const increment = takeWindowUpdate(header, bytes, start, end);
    if (header.streamId === 0) this.#sender.widen(increment);
    else this.#requests.widen(header.streamId, increment);
  }

  #sendGoAway(lastStreamId: number, code: ErrorCode, text: string): void {
    writeGoAway(this.#sender, { lastStreamId, code, text });
  }

  #refuseNew(): void {
    if (this.#state !== 'draining') return;
    this.#state = 'refusing';
    this.#requests.refuseNew();
    this.#sendGoAway(this.#requests.lastStreamId, ErrorCode.NO_ERROR, '');
    this.#endIfIdle();
  }

  #endIfIdle(): void {
    if (this.#state !== 'refusing' || !this.#requests.idle) return;
    this.#sender.flush();
    this.#socket.end();
  }

  /** Sends GOAWAY and closes the connection, after a protocol violation by the peer or an internal error. */
  #fail(error: unknown): void {
    const known = error instanceof ConnectionError;
    const code = known ? error.code : ErrorCode.INTERNAL_ERROR;
    this.#sendGoAway(this.#requests.lastStreamId, code, known ? error.message : '');
    this.#sender.flush();
    this.#close();
    // Keep the socket open for a short time, so that the peer can read the error in the GOAWAY frame.
    const socket = this.#socket;
    socket.end();
    socket.resume();
    const timer = setTimeout(() => socket.destroy(), this.#limits.lingerMs);
    socket.once('close', () => clearTimeout(timer));
    if (!known) this.#onBug(error);
  }

  #close(): void {
    if (this.#state === 'closed') return;
    this.#state = 'closed';
    this.#inbound.keepAlive.stop();
    this.#requests.closeAll();
    this.#onClosed();
  }
}
