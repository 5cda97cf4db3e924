/**
 * One HTTP/2 connection of a server, over a socket of any kind: frames in, the rules of RFC 9113 that concern the connection, its
 * beginning and its end. Requests are in `requests.ts`, what is written in `sender.ts`. Server push, priorities and extensions are
 * not here: what a peer says about them is ignored.
 *
 * Invariants: a broken rule ends its stream or the connection and never throws out of here; whatever a peer can make us keep or
 * write has a limit (`limits.ts`).
 */
import type { Duplex } from 'node:stream';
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
import { type Application, Requests } from './requests.ts';
import { Sender } from './sender.ts';

export interface ConnectionOptions<Route> {
  readonly socket: Duplex;
  readonly application: Application<Route>;
  readonly limits: ConnectionLimits;
  readonly slabs: SlabPool;
  readonly flusher: Flusher;
  readonly onClosed: () => void;
  /** Called with errors that no peer can cause. */
  readonly onBug: (error: unknown) => void;
}

/**
 * The states of a connection, in this order; some steps are skipped.
 * - `open`: serves
 * - `draining`: told the peer that it ends, serves what is on its way
 * - `refusing`: serves what it has, takes nothing new, ends when idle
 * - `closed`
 */
type State = 'open' | 'draining' | 'refusing' | 'closed';

export class ServerConnection<Route> implements FrameTaker {
  readonly #socket: Duplex;
  readonly #limits: ConnectionLimits;
  readonly #onClosed: () => void;
  readonly #onBug: (error: unknown) => void;
  readonly #sender: Sender;
  readonly #inbound: Inbound;
  readonly #requests: Requests<Route>;
  readonly #reader = new FrameReader(this);
  /** Measures how long there have been no requests, and how long the socket has taken nothing. */
  readonly #idleness = new StallCounter();
  readonly #unread = new StallCounter();
  #state: State = 'open';
  #prefaceBytes = 0;

  constructor(options: ConnectionOptions<Route>) {
    const { socket, application, limits, slabs, flusher } = options;
    this.#socket = socket;
    this.#limits = limits;
    this.#onClosed = options.onClosed;
    this.#onBug = options.onBug;
    const sender = new Sender({
      socket,
      slabs,
      flusher,
      // A client that doesn't read answers can't ask for more.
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

  /** Serves no new streams, and ends the connection when the present ones are answered. */
  shutDown(): void {
    if (this.#state !== 'open') return;
    this.#state = 'draining';
    // Streams that are on their way are still served; the answer to the ping comes behind them.
    this.#sendGoAway(maxStreamId, ErrorCode.NO_ERROR, '');
    this.#inbound.keepAlive.ask(() => this.#refuseNew());
  }

  /**
   * Called at regular intervals. Ends whatever has made no progress for `maxLooks` calls. An idle connection first gets
   * a GOAWAY, and is closed after the same time again.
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

  /** Ends the connection now. */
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
    try {
      const at = this.#prefaceBytes < clientPreface.length ? this.#readPreface(chunk) : 0;
      this.#reader.read(at === 0 ? chunk : chunk.subarray(at));
    } catch (error) {
      this.#fail(error);
    }
  }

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

  /** The peer broke a rule of the connection, or we have a bug. */
  #fail(error: unknown): void {
    const known = error instanceof ConnectionError;
    const code = known ? error.code : ErrorCode.INTERNAL_ERROR;
    this.#sendGoAway(this.#requests.lastStreamId, code, known ? error.message : '');
    this.#sender.flush();
    this.#close();
    // Give the peer a short time to read the reason.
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
