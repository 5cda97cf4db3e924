/**
 * Manages the streams of one server-side HTTP/2 connection. It opens a stream for each request, routes incoming frames
 * to it, and resets streams that violate the protocol.
 *
 * Invariant: a stream is in `#streams` from the arrival of its HEADERS until both sides have ended it, and at no other
 * time.
 */
import { type Account, InFlightMap } from '@flotilla/base';
import type { Duplex } from 'node:stream';
import { type WholeBlock, readWord } from './header-assembly.ts';
import { type HeaderBlock, HeaderBlocks } from './header-blocks.ts';
import { type ConnectionLimits, type FloodGuard, StallCounter } from './limits.ts';
import { ConnectionError, ErrorCode, FrameType, maxStreamId, protocolError } from './protocol.ts';
import { type RequestHead, areTrailers, readRequestHead } from './request-head.ts';
import type { Sender } from './sender.ts';
import { Http2Stream, type StreamOwner, type StreamReceiver } from './stream.ts';

/** The layer above HTTP/2, such as the gRPC server, that routes and serves a connection's requests. */
export interface Application<Route> {
  /**
   * Determines the route for a request's headers. The result is cached and reused for requests with an identical header
   * block.
   */
  route(head: RequestHead): Route;
  /** Starts serving a request, and returns the receiver for the stream's data and events. */
  open(stream: Http2Stream, route: Route): StreamReceiver;
  /**
   * Called for a request whose headers are too large. It must send a response on the stream, and receives no further
   * events for it.
   */
  refuseHeaders(stream: Http2Stream): void;
}

export interface RequestsOptions<Route> {
  readonly socket: Duplex;
  readonly application: Application<Route>;
  readonly limits: ConnectionLimits;
  readonly sender: Sender;
  readonly flood: FloodGuard;
  /** Called when the last stream ends. */
  readonly onIdle: () => void;
}

interface Reading<Route> {
  /** The parsed request headers, or undefined if the request is malformed. */
  readonly head: RequestHead | undefined;
  readonly route: Route | undefined;
}

/**
 * The size up to which a request's headers do not count toward `maxHeldBytes`. It is large enough for a bearer token.
 */
const freeHeaderListBytes = 4096;

/** The bytes that a connection's requests may hold regardless of the budget. */
const smallHeldBytes = 64 * 1024;

export class Requests<Route> implements StreamOwner {
  readonly socket: Duplex;
  heldBytes = 0;
  lastStreamId = 0;
  readonly #application: Application<Route>;
  readonly #limits: ConnectionLimits;
  readonly #sender: Sender;
  readonly #flood: FloodGuard;
  readonly #onIdle: () => void;
  readonly #blocks: HeaderBlocks<Reading<Route>>;
  readonly #streams = new InFlightMap<number, Http2Stream>();
  /** The streams whose writers are paused by backpressure. */
  readonly #waiting = new Set<Http2Stream>();
  /**
   * The stall counters of the streams that had an incomplete request or unsent response data at the last `endStale`
   * check.
   */
  #standstills = new Map<Http2Stream, StallCounter>();
  /** The account of the requests that are incomplete or unread. */
  readonly #account: Account | undefined;
  #receivedBytes = 0;
  /** The highest stream ID that is still served. Streams with higher IDs are ignored during shutdown. */
  #acceptedStreamId = maxStreamId;

  constructor({ socket, application, limits, sender, flood, onIdle }: RequestsOptions<Route>) {
    this.socket = socket;
    this.#application = application;
    this.#limits = limits;
    this.#sender = sender;
    this.#flood = flood;
    this.#onIdle = onIdle;
    this.#blocks = new HeaderBlocks(limits.maxHeaderListBytes);
    this.#account = sender.budget?.open({ transferredBytes: () => this.#receivedBytes, evict: () => this.#dropHeld() });
  }

  get idle(): boolean {
    return this.#streams.size === 0;
  }

  forget(stream: Http2Stream): void {
    if (!this.#streams.delete(stream.id)) return;
    this.heldBytes -= stream.heldBytes;
    if (stream.heldBytes > 0) this.#account?.set(this.heldBytes);
    stream.heldBytes = 0;
    if (this.#waiting.size > 0) this.#waiting.delete(stream);
    stream.close();
    if (this.#streams.size === 0) this.#onIdle();
  }

  /** Reports to the budget what the requests hold, after the connection has processed more bytes. */
  account(receivedBytes: number): void {
    this.#receivedBytes += receivedBytes;
    this.#account?.set(this.heldBytes);
    // Requests keep arriving while the budget is full, so they have a firm limit above it.
    const { budget } = this.#sender;
    if (budget && budget.heldBytes > 2 * budget.maxBytes && this.heldBytes > smallHeldBytes) this.#dropHeld();
  }

  /** Resets the streams that hold received bytes. Clients retry a request that was refused before it was complete. */
  #dropHeld(): void {
    for (const stream of this.heldBytes > 0 ? this.#streams.values() : []) {
      if (stream.heldBytes === 0) continue;
      stream.reset(hasBegun(stream) ? ErrorCode.INTERNAL_ERROR : ErrorCode.REFUSED_STREAM);
      this.#end(stream);
    }
    this.#account?.set(0);
  }

  endedEarly(stream: Http2Stream): void {
    this.#flood.rememberReset(stream.id);
  }

  waitForCapacity(stream: Http2Stream): void {
    this.#waiting.add(stream);
  }

  offerCapacity(stream: Http2Stream): void {
    if (this.#waiting.has(stream) && stream.resumeIfWritable()) this.#waiting.delete(stream);
  }

  offerCapacityToAll(): void {
    for (const stream of this.#waiting) this.offerCapacity(stream);
  }

  /** Ignores all streams that the client opens from now on. */
  refuseNew(): void {
    this.#acceptedStreamId = this.lastStreamId;
  }

  /**
   * Resets stale streams. This check runs at regular intervals. A stream is stale if, for `maxLooks` checks in a row,
   * its request has been incomplete or the client has read none of its response.
   */
  endStale(maxLooks: number): void {
    const standstills = new Map<Http2Stream, StallCounter>();
    for (const stream of this.#streams.values()) {
      const isIncomplete = !hasBegun(stream);
      if (!isIncomplete && stream.queuedBytes === 0) continue;
      const standstill = this.#standstills.get(stream) ?? new StallCounter();
      standstills.set(stream, standstill);
      // Partial request data does not count as progress, so a client cannot keep a stream open by sending its request
      // very slowly.
      if (standstill.look(isIncomplete ? -1 : stream.sentFrames) >= maxLooks) this.#fail(stream, ErrorCode.CANCEL);
    }
    this.#standstills = standstills;
  }

  closeAll(): void {
    for (const stream of this.#streams.values()) this.#end(stream);
    this.#account?.set(0);
  }

  /** Handles a complete header block, which either opens a new request or holds the trailers of an existing one. */
  block({ streamId, endStream, bytes, start, end }: WholeBlock): void {
    // Decode the block even if its stream is refused, to keep the HPACK dynamic table in sync with the client's.
    const block = this.#blocks.read(bytes, start, end);
    const stream = this.#streams.get(streamId);
    if (stream) return this.#trailers(stream, block, endStream);
    if (streamId <= this.lastStreamId) {
      if (this.#flood.wasReset(streamId)) return this.#flood.count();
      throw new ConnectionError(ErrorCode.STREAM_CLOSED, 'HEADERS on a closed stream');
    }
    this.lastStreamId = streamId;
    if (streamId > this.#acceptedStreamId) return;
    if (this.#streams.size >= this.#limits.maxConcurrentStreams) return this.#refuse(streamId);
    const opened = new Http2Stream(streamId, this, this.#sender);
    this.#streams.set(streamId, opened);
    this.#open(opened, block, endStream);
  }

  /**
   * Handles a fragment of a request body. The caller has already charged it to the connection's flow-control window.
   */
  data(streamId: number, bytes: Buffer, start: number, end: number, ends: boolean): void {
    const length = end - start;
    if (length === 0 && !ends) this.#flood.count();
    const stream = this.#streams.get(streamId);
    if (!stream || stream.remoteEnded) return this.#dataOfClosed(streamId);
    this.heldBytes += length;
    if (!stream.arrived(length)) return this.#fail(stream, ErrorCode.FLOW_CONTROL_ERROR);
    if (stream.expectedBytes !== undefined) {
      stream.expectedBytes -= length;
      if (stream.expectedBytes < 0 || (ends && stream.expectedBytes > 0)) {
        return this.#fail(stream, ErrorCode.PROTOCOL_ERROR);
      }
    }
    if (ends) stream.remoteEnded = true;
    if (length > 0) stream.receiver?.onData(bytes, start, end);
    if (ends) this.#endRemote(stream);
    else if (this.heldBytes > this.#limits.maxHeldBytes)
      this.#fail(stream, hasBegun(stream) ? ErrorCode.ENHANCE_YOUR_CALM : ErrorCode.REFUSED_STREAM);
  }

  /** Charges a DATA frame's padding to the stream's flow-control window, and immediately marks it as consumed. */
  padding(streamId: number, length: number): void {
    const stream = this.#streams.get(streamId);
    if (!stream || stream.remoteEnded) return;
    this.heldBytes += length;
    stream.arrived(length);
    stream.consumed(length);
  }

  priority(streamId: number, bytes: Buffer, start: number, end: number): void {
    if (streamId === 0) throw protocolError('PRIORITY on stream 0');
    this.#flood.count();
    if (end - start !== 5) this.#resetById(streamId, ErrorCode.FRAME_SIZE_ERROR);
    else if (readWord(bytes, start) === streamId) this.#resetById(streamId, ErrorCode.PROTOCOL_ERROR);
  }

  /** Handles an RST_STREAM frame, with which the client cancels a stream. */
  reset(streamId: number): void {
    if (this.#isIdle(streamId)) throw protocolError('RST_STREAM on an idle stream');
    const stream = this.#streams.get(streamId);
    if (!stream) return;
    // Count the reset toward the flood limit only if no response was sent yet, because only then was work wasted. A
    // reset after the response is normal, for example when a client opens a keep-alive stream for a single lease
    // renewal.
    if (!stream.headersSent) this.#flood.countReset();
    this.#end(stream);
  }

  widen(streamId: number, increment: number): void {
    const stream = this.#streams.get(streamId);
    if (!stream) {
      if (this.#isIdle(streamId)) throw protocolError('WINDOW_UPDATE on an idle stream');
      return;
    }
    if (increment === 0) this.#fail(stream, ErrorCode.PROTOCOL_ERROR);
    else if (!stream.widen(increment)) this.#fail(stream, ErrorCode.FLOW_CONTROL_ERROR);
  }

  changeWindows(initialWindowBytes: number): void {
    const change = initialWindowBytes - this.#sender.initialWindowBytes;
    if (change === 0) return;
    this.#flood.count(this.#streams.size);
    this.#sender.initialWindowBytes = initialWindowBytes;
    for (const stream of this.#streams.values()) {
      if (stream.widen(change)) continue;
      throw new ConnectionError(ErrorCode.FLOW_CONTROL_ERROR, 'stream window too large');
    }
  }

  #open(stream: Http2Stream, block: HeaderBlock<Reading<Route>>, endStream: boolean): void {
    stream.remoteEnded = endStream;
    if (block.tooLarge) return this.#application.refuseHeaders(stream);
    // Count large headers toward the memory limit. A few HPACK bytes can expand to a large header list, which stays in
    // memory as long as the stream.
    stream.hold(Math.max(0, block.listBytes - freeHeaderListBytes));
    if (this.heldBytes > this.#limits.maxHeldBytes && stream.heldBytes > 0) {
      return this.#fail(stream, ErrorCode.REFUSED_STREAM);
    }
    block.reading ??= this.#readHead(block);
    const { head, route } = block.reading;
    const misfits = endStream && (head?.contentLength ?? 0) > 0;
    if (!head || route === undefined || misfits) return this.#fail(stream, ErrorCode.PROTOCOL_ERROR);
    stream.expectedBytes = head.contentLength;
    stream.receiver = this.#application.open(stream, route);
    if (endStream) this.#endRemote(stream);
  }

  #readHead({ fields }: HeaderBlock<Reading<Route>>): Reading<Route> {
    const head = readRequestHead(fields);
    return { head, route: head && this.#application.route(head) };
  }

  #trailers(stream: Http2Stream, { fields, tooLarge }: HeaderBlock<Reading<Route>>, endStream: boolean): void {
    if (stream.remoteEnded) return this.#fail(stream, ErrorCode.STREAM_CLOSED);
    const complete = stream.expectedBytes === undefined || stream.expectedBytes === 0;
    if (!endStream || tooLarge || !complete || !areTrailers(fields)) {
      return this.#fail(stream, ErrorCode.PROTOCOL_ERROR);
    }
    stream.remoteEnded = true;
    this.#endRemote(stream);
  }

  #endRemote(stream: Http2Stream): void {
    if (stream.open) stream.receiver?.onEnd();
    else this.forget(stream);
  }

  #dataOfClosed(streamId: number): void {
    if (this.#isIdle(streamId)) throw protocolError('DATA on an idle stream');
    this.#flood.count();
    // Ignore frames for a stream that the server has reset, because they were probably already in flight.
    if (this.#flood.wasReset(streamId)) return;
    this.#sender.words(FrameType.RST_STREAM, 0, streamId, ErrorCode.STREAM_CLOSED);
  }

  #refuse(streamId: number): void {
    this.#flood.count();
    this.#flood.rememberReset(streamId);
    this.#sender.words(FrameType.RST_STREAM, 0, streamId, ErrorCode.REFUSED_STREAM);
  }

  #resetById(streamId: number, code: ErrorCode): void {
    const stream = this.#streams.get(streamId);
    if (stream) this.#fail(stream, code);
    else this.#sender.words(FrameType.RST_STREAM, 0, streamId, code);
  }

  /** Resets a stream because the peer violated the protocol or a limit on it. */
  #fail(stream: Http2Stream, code: ErrorCode): void {
    this.#flood.count();
    // Count this reset like one from the client. Otherwise a client could bypass the reset limit by provoking
    // server-side resets (CVE-2025-8671).
    if (stream.receiver && !stream.headersSent) this.#flood.countReset();
    stream.reset(code);
    this.#end(stream);
  }

  #end(stream: Http2Stream): void {
    this.forget(stream);
    stream.receiver?.onClosed();
  }

  #isIdle(streamId: number): boolean {
    return streamId > this.lastStreamId || streamId % 2 === 0;
  }
}

/** Returns true if the handler may have acted on the request. Until then, a client can safely send it again. */
function hasBegun(stream: Http2Stream): boolean {
  return stream.remoteEnded || stream.receiver?.takesStream === true;
}
