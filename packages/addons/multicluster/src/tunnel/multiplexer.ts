/**
 * This file multiplexes many streams over one connection, with separate flow control for each stream. A frame consists
 * of a type (1 byte), a stream ID (4 bytes), a payload length (4 bytes) and the payload. If the peer violates the
 * protocol, the connection is closed.
 *
 * Node's HTTP/2 is not used because its native assertions can abort the process on an upgraded socket, and that process
 * also runs the parent's API server.
 */
import { Duplex } from 'node:stream';

const types = { open: 1, data: 2, end: 3, reset: 4, credit: 5, message: 6 } as const;
const headBytes = 9;
const payloadMaxBytes = 64 * 1024;
/**
 * The number of additional bytes that one `credit` frame allows the peer to send. A new stream starts with four such
 * credits.
 */
const creditBytes = 128 * 1024;
const windowBytes = 4 * creditBytes;
/**
 * Returns the flow control cost of a frame. It adds a fixed overhead, because a tiny frame uses much more memory than
 * its payload length.
 */
const costOf = (payload: Buffer): number => payload.length + 128;

export interface MultiplexerOptions {
  /** Called for each stream that the peer opens. The side that opens the streams leaves it unset. */
  readonly onStream?: (stream: Duplex) => void;
  readonly onMessage?: (text: string) => void;
}

export interface Multiplexer {
  readonly streamCount: number;
  open(): Duplex;
  /** Sends a short text message to the peer, outside of any stream. */
  tell(text: string): void;
}

type SendFrame = (type: number, payload?: Buffer, onWritten?: () => void) => void;

/** Creates a multiplexer on a socket. When the socket closes, all streams are destroyed. */
export function createMultiplexer(socket: Duplex, { onStream, onMessage }: MultiplexerOptions): Multiplexer {
  const streams = new Map<number, Stream>();
  let lastId = 0;
  const senderOf =
    (id: number): SendFrame =>
    (type, payload = Buffer.alloc(0), onWritten) => {
      const head = Buffer.alloc(headBytes, type);
      head.writeUInt32BE(id, 1);
      head.writeUInt32BE(payload.length, 5);
      socket.write(Buffer.concat([head, payload]), onWritten);
    };
  const add = (id: number): Stream => {
    const stream = new Stream(senderOf(id));
    streams.set(id, stream);
    return stream.on('error', () => stream.destroy()).once('close', () => streams.delete(id));
  };
  const receive = (type: number, id: number, payload: Buffer): void => {
    if (type === types.message) onMessage?.(payload.toString());
    else if (type === types.open && onStream && !streams.has(id)) onStream(add(id));
    else if (streams.get(id)?.receive(type, payload) === false) socket.destroy();
  };

  let unread = Buffer.alloc(0);
  socket.on('data', (chunk: Buffer) => {
    unread = Buffer.concat([unread, chunk]);
    while (unread.length >= headBytes && !socket.destroyed) {
      const [frame, end] = [unread, headBytes + unread.readUInt32BE(5)];
      if (end > headBytes + payloadMaxBytes) return void socket.destroy();
      if (end > frame.length) return;
      unread = frame.subarray(end);
      receive(frame.readUInt8(0), frame.readUInt32BE(1), frame.subarray(headBytes, end));
    }
  });
  socket.once('end', () => socket.destroy());
  socket.once('close', () => streams.forEach((stream) => stream.destroy()));
  return {
    get streamCount() {
      return streams.size;
    },
    open() {
      senderOf(++lastId)(types.open);
      return add(lastId);
    },
    tell: (text) => senderOf(0)(types.message, Buffer.from(text)),
  };
}

class Stream extends Duplex {
  readonly #send: SendFrame;
  #sendableBytes = windowBytes;
  /** The number of received bytes for which no credit has been returned to the peer yet. */
  #owedBytes = 0;
  #blockedWrite: (() => void) | undefined;
  #peer: 'open' | 'ended' | 'gone' = 'open';

  constructor(send: SendFrame) {
    super();
    // A destroyed stream sends only its reset frame, because no frame may follow a reset.
    this.#send = (type, ...rest) => (!this.destroyed || type === types.reset) && send(type, ...rest);
  }

  /** Handles an incoming frame for this stream. Returns false if the frame violates the protocol. */
  receive(type: number, payload: Buffer): boolean {
    if (this.#peer === 'gone') return false;
    switch (type) {
      case types.data:
        this.#owedBytes += costOf(payload);
        if (this.#peer !== 'open' || this.#owedBytes > windowBytes) return false;
        // The payload is copied, so that a small slice does not keep a large socket buffer in memory.
        if (this.push(Buffer.from(payload))) this._read();
        return true;
      case types.end:
        if (this.#peer !== 'open') return false;
        this.#peer = 'ended';
        this.push(null);
        return true;
      case types.reset:
        // If the peer ended the stream cleanly before the reset, the stream is destroyed only after the reader has
        // consumed all received data.
        if (this.#peer !== 'ended' || this.readableEnded) this.destroy();
        else this.once('end', () => this.destroy());
        this.#peer = 'gone';
        return true;
      case types.credit: {
        const write = this.#blockedWrite;
        this.#blockedWrite = undefined;
        this.#sendableBytes += creditBytes;
        write?.();
        return true;
      }
      default:
        return false;
    }
  }

  /**
   * Ends the stream, and destroys it once the written data is flushed. Node's HTTP server calls this method after a
   * response. Without it, the stream would stay open until the peer ends it.
   */
  destroySoon(): void {
    this.end(() => this.destroy());
  }

  override _read(): void {
    for (; this.#owedBytes >= creditBytes; this.#owedBytes -= creditBytes) this.#send(types.credit);
  }

  override _write(chunk: Buffer, encoding: string, done: () => void): void {
    if (chunk.length === 0 || this.destroyed) return done();
    const payload = chunk.subarray(0, payloadMaxBytes);
    if (costOf(payload) > this.#sendableBytes) {
      this.#blockedWrite = () => this._write(chunk, encoding, done);
      return;
    }
    this.#sendableBytes -= costOf(payload);
    this.#send(types.data, payload, () => this._write(chunk.subarray(payload.length), encoding, done));
  }

  override _final(done: () => void): void {
    this.#send(types.end);
    done();
  }

  override _destroy(error: Error | null, done: (error: Error | null) => void): void {
    this.#send(types.reset);
    done(error);
  }
}
