/**
 * A push-style client for a bidirectional streaming call on a dedicated connection. Incoming messages are passed to a
 * callback immediately, outgoing messages are sent at the end of the event loop iteration, and neither allocates a
 * promise. It is meant for the long-lived streams between store members, which carry many small messages. All other
 * calls use a channel (`client.ts`).
 */
import net from 'node:net';
import type { Duplex } from 'node:stream';
import { errorMessageOf, deferToEventLoop } from '@flotilla/base';
import { ClientConnection, type OpenRequest } from '../http2/client-connection.ts';
import { defaultLimits } from '../http2/limits.ts';
import type { BidiMethod } from '../rpc/service.ts';
import { isTlsSocket } from '../sockets/tls-socket.ts';
import { type AnswerTaker, cancelledByCaller, openCall } from './answer.ts';
import { handshakeTimeoutMs } from './call-connection.ts';
import { callHead } from './call-head.ts';
import { defaultMaxReceiveBytes } from '../rpc/message-size.ts';

export interface StreamOptions<ReqIn, Res> {
  readonly host: string;
  readonly port: number;
  /**
   * An existing connection to the target, such as one over TLS. It is closed with the stream. Default: a new plaintext
   * connection.
   */
  readonly socket?: Duplex;
  readonly method: BidiMethod<ReqIn, unknown, unknown, Res>;
  readonly metadata?: Readonly<Record<string, string>>;
  /** Aborting this signal ends the stream with CANCELLED. */
  readonly signal?: AbortSignal;
  /** The maximum size of a received message in bytes, both before and after decompression. Default: 4 MiB. */
  readonly maxReceiveBytes?: number;
  /** Idle time before the server is pinged, in milliseconds. Default: 10,000. */
  readonly keepaliveMs?: number;
  /** Timeout of a ping, in milliseconds. Default: 10,000. */
  readonly keepaliveTimeoutMs?: number;
  /** Called with each response message. If it throws, the stream ends. */
  readonly onMessage: (message: Res) => void;
  /**
   * Called once when the stream ends. The error is undefined if the server sent OK, and is otherwise an {@link
   * RpcError} or the exception from `onMessage`. It is never called before {@link openStream} returns or after {@link
   * ClientStream.close}.
   */
  readonly onEnd: (error: Error | undefined) => void;
}

/**
 * The client's handle for a bidirectional stream. After the stream has ended, its methods do nothing and do not throw.
 */
export interface ClientStream<ReqIn> {
  /** The number of bytes that were written but not yet flushed to the kernel. */
  readonly waitingBytes: number;
  /**
   * Queues a message to be sent at the end of the event loop iteration. Returns false if the server is not reading fast
   * enough. The caller must then wait for {@link drained}, because further writes are buffered in memory. A message
   * that is passed as encoded bytes must not be modified afterwards.
   */
  write(message: ReqIn): boolean;
  /** Sends a message like `write`, but flushes it immediately, together with all earlier writes. */
  writeNow(message: ReqIn): boolean;
  /** Resolves when the write buffer has drained enough to write again, or when the stream has ended. */
  drained(): Promise<void>;
  /**
   * Sends an HTTP/2 ping and calls `onAnswer` when it is acknowledged, to measure the round-trip time. Servers allow at
   * most one ping every five seconds. If several pings are in flight, only the last one's callback is called.
   */
  ping(onAnswer: () => void): void;
  /** Half-closes the stream. Responses may still arrive. */
  end(): void;
  /** Cancels the stream and closes its connection. */
  close(): void;
}

export function openStream<ReqIn, Res>(options: StreamOptions<ReqIn, Res>): ClientStream<ReqIn> {
  return new StreamCaller(options);
}

class StreamCaller<ReqIn, Res> implements ClientStream<ReqIn>, AnswerTaker {
  readonly maxReceiveBytes: number;
  readonly #options: StreamOptions<ReqIn, Res>;
  readonly #connection: ClientConnection;
  readonly #stream: OpenRequest;
  #requestsEnded = false;
  #over = false;
  #capacityWaiters: (() => void)[] = [];

  constructor(options: StreamOptions<ReqIn, Res>) {
    this.#options = options;
    const { host, port, method, metadata, signal, keepaliveMs = 10_000, keepaliveTimeoutMs = 10_000 } = options;
    this.maxReceiveBytes = options.maxReceiveBytes ?? defaultMaxReceiveBytes;
    const socket = options.socket ?? net.connect({ host, port, noDelay: true });
    const limits = { ...defaultLimits, keepaliveMs, keepaliveTimeoutMs, handshakeTimeoutMs };
    const scheme = isTlsSocket(socket) ? 'https' : 'http';
    const authority = `${host.includes(':') ? `[${host}]` : host}:${port}`;
    const head = callHead({ scheme, authority, path: method.path, ...(metadata && { metadata }) });
    this.#connection = new ClientConnection({ socket, limits });
    this.#stream = openCall(this.#connection, head, this);
    signal?.addEventListener('abort', this.#cancel, { once: true });
    if (signal?.aborted === true) deferToEventLoop(this.#cancel);
  }

  get waitingBytes(): number {
    return this.#over ? 0 : this.#stream.queuedBytes + this.#connection.waitingBytes;
  }

  write(message: ReqIn): boolean {
    if (this.#over || this.#requestsEnded) return true;
    this.#stream.sendMessage(this.#options.method.request.encode(message));
    return this.#stream.writable;
  }

  writeNow(message: ReqIn): boolean {
    if (this.#over || this.#requestsEnded) return true;
    this.#connection.sendNow(this.#stream, this.#options.method.request.encode(message));
    return this.#stream.writable;
  }

  drained(): Promise<void> {
    if (this.#over || this.#stream.writable) return Promise.resolve();
    return new Promise((resolve) => {
      this.#capacityWaiters.push(resolve);
    });
  }

  ping(onAnswer: () => void): void {
    this.#connection.ping(onAnswer);
  }

  end(): void {
    if (this.#over) return;
    this.#requestsEnded = true;
    this.#stream.endRequest();
  }

  close(): void {
    if (this.#over) return;
    this.#over = true;
    this.#options.signal?.removeEventListener('abort', this.#cancel);
    this.#connection.close();
    this.onWritable();
  }

  take(message: Buffer): void {
    const { method, onMessage } = this.#options;
    if (!this.#over) onMessage(method.response.decode(message));
  }

  taken(bytes: number): void {
    this.#stream.consumed(bytes);
  }

  ended(error: unknown): void {
    if (this.#over) return;
    this.close();
    this.#options.onEnd(error === undefined || error instanceof Error ? error : new Error(errorMessageOf(error)));
  }

  onWritable(): void {
    const waiters = this.#capacityWaiters;
    this.#capacityWaiters = [];
    for (const resolve of waiters) resolve();
  }

  readonly #cancel = (): void => this.ended(cancelledByCaller());
}
