/**
 * Implements a SPDY/3.1 session, which multiplexes streams over one connection. kubectl uses SPDY for port forwarding,
 * and older versions also use it for exec. As in Kubernetes' implementation, there is no per-stream flow control, so a
 * stream that is not read blocks the whole connection.
 */
import { Duplex } from 'node:stream';
import { countSpentBytes, createAsyncQueue } from '@flotilla/base';
import { createFrameWriter } from './frame-writer.ts';
import {
  FrameType,
  controlFrame,
  dataFrame,
  readFrames,
  uint32,
  type ControlFrame,
  type DataFrame,
  type HeaderFields,
} from './frames.ts';
import { createHeaderCodec } from './header-codec.ts';

type Done = (error?: Error | null) => void;

/** One bidirectional stream of a SPDY session. Each side can half-close it. */
export class SpdyStream extends Duplex {
  readonly headers: HeaderFields;
  readonly #send: (bytes: Buffer, isLast: boolean) => Promise<void>;
  #onRead: (() => void) | undefined;
  /**
   * True once the peer has sent FIN, even if its data has not been read yet. Any data that arrives afterwards is
   * dropped.
   */
  #isWhole = false;

  constructor(headers: HeaderFields, send: (bytes: Buffer, isLast: boolean) => Promise<void>) {
    super();
    this.headers = headers;
    this.#send = send;
  }

  /** Adds the payload of a data frame to the read buffer. Resolves when the buffer has room for more data. */
  async receive({ bytes, isLast }: Pick<DataFrame, 'bytes' | 'isLast'>): Promise<void> {
    if (this.destroyed || this.#isWhole) return;
    this.#isWhole = isLast;
    const canTakeMore = bytes.length === 0 || this.push(bytes);
    if (isLast) this.push(null);
    if (canTakeMore || isLast) return;
    await new Promise<void>((resolve) => {
      this.#onRead = resolve;
    });
  }

  /**
   * Ends the stream after the peer has reset it or disconnected. An active reader still gets all data that has arrived.
   */
  leave(): void {
    const isRead = this.readableFlowing !== null && !this.readableEnded;
    if (!isRead) return void this.destroy();
    this.once('end', () => this.destroy());
    this.#isWhole = true;
    this.push(null);
  }

  override _read(): void {
    this.#onRead?.();
    this.#onRead = undefined;
  }

  override _write(chunk: Buffer, _encoding: string, done: Done): void {
    this.#send(chunk, false).then(() => done(), done);
  }

  override _final(done: Done): void {
    this.#send(Buffer.alloc(0), true).then(() => done(), done);
  }

  override _destroy(error: Error | null, done: Done): void {
    this._read();
    done(error);
  }
}

export interface SpdySession {
  /** Yields each stream that the peer opens, until the connection closes. */
  readonly streams: AsyncIterable<SpdyStream>;
  /** Opens a new stream. Only the client side of a session may call this method. */
  open(headers: HeaderFields): Promise<SpdyStream>;
  /** Closes the connection once all writes are flushed. */
  close(): void;
}

/**
 * The maximum size of the Status object that is sent on an `error` stream. It is large because the message may quote
 * the whole command.
 */
export const errorStreamMaxBytes = 4 << 20;

/** The maximum number of incoming streams that can wait to be accepted. */
const waitingMax = 1024;

/**
 * Starts a SPDY session on a connection.
 * @param openMax the maximum number of open streams. A peer that exceeds it is disconnected. Each forwarded connection
 *   uses two streams.
 */
export function spdySession(connection: Duplex, openMax = 8192): SpdySession {
  const codec = createHeaderCodec();
  const streams = new Map<number, SpdyStream>();
  const opened = createAsyncQueue<SpdyStream>(waitingMax);
  const { send, sendSoon, flush } = createFrameWriter(connection);
  let nextId = 1;

  const streamOf = (streamId: number, headers: HeaderFields): SpdyStream => {
    const stream = new SpdyStream(headers, (bytes, isLast) =>
      (isLast ? send : sendSoon)(dataFrame({ streamId, isLast, bytes })),
    );
    stream.on('error', () => stream.destroy());
    stream.once('close', () => streams.delete(streamId));
    streams.set(streamId, stream);
    return stream;
  };

  const accept = async ({ isLast, payload }: ControlFrame): Promise<void> => {
    const streamId = payload.readUInt32BE(0);
    if (streams.size >= openMax || streams.has(streamId))
      throw new RangeError('too many streams, or a duplicate stream id');
    const stream = streamOf(streamId, await codec.decode(payload.subarray(10)));
    const reply = Buffer.concat([uint32(streamId), await codec.encode(new Map())]);
    await send(controlFrame({ type: FrameType.synReply, isLast: false, payload: reply }));
    if (isLast) await stream.receive({ bytes: Buffer.alloc(0), isLast });
    if (!opened.push(stream)) stream.destroy();
  };
  const take = async (frame: ControlFrame | DataFrame): Promise<void> => {
    if ('streamId' in frame) return streams.get(frame.streamId)?.receive(frame);
    const { type, payload } = frame;
    switch (type) {
      case FrameType.synStream:
        return accept(frame);
      case FrameType.synReply:
        // The reply's headers are not needed, but they must be decompressed, because later header blocks depend on the
        // zlib state.
        await codec.decode(payload.subarray(4));
        return;
      case FrameType.rstStream:
        streams.get(payload.readUInt32BE(0))?.leave();
        return;
      case FrameType.ping:
        // This side never sends pings, so every incoming ping is a request and must be echoed.
        return send(controlFrame(frame));
      default:
        // SETTINGS, WINDOW_UPDATE and GOAWAY frames are ignored. The session ends when the connection closes, so GOAWAY
        // is not needed.
        return undefined;
    }
  };
  const serve = async (): Promise<void> => {
    let rest: Buffer = Buffer.alloc(0);
    for await (const chunk of connection as AsyncIterable<Buffer>) {
      countSpentBytes(chunk.length);
      const read = readFrames(rest.length === 0 ? chunk : Buffer.concat([rest, chunk]));
      rest = Buffer.from(read.rest);
      for (const frame of read.frames) await take(frame);
    }
  };

  const end = (): void => {
    opened.end();
    for (const stream of streams.values()) stream.leave();
    codec.close();
    flush();
    connection.destroy();
  };
  // A connection error or input that is not SPDY ends the session in the same way as a normal close.
  connection.on('error', end);
  serve().then(end, end);

  return {
    streams: opened,
    async open(headers) {
      const streamId = nextId;
      nextId += 2;
      const stream = streamOf(streamId, headers);
      const payload = Buffer.concat([uint32(streamId), Buffer.alloc(6), await codec.encode(headers)]);
      await send(controlFrame({ type: FrameType.synStream, isLast: false, payload }));
      return stream;
    },
    close() {
      flush();
      connection.end();
    },
  };
}
