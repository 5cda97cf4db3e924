/** The interface of a gRPC server for service tables. */
import type { Duplex } from 'node:stream';
import type { HttpHandler } from './http-exchange.ts';
import type { CallContext, Handlers, Method, ServiceTable } from './service.ts';
import type { StatusCode } from './status.ts';

/** Observes the calls of one method. */
export interface CallObserver {
  /** Called when a handler starts. The result is passed to `ended`. */
  started(context: CallContext): number | undefined;
  /** Called for each request of a streaming call. */
  received(): void;
  /** Called with the number of responses sent on a streaming call. */
  sent(count: number): void;
  /** Called at the end of the call, with its status. */
  ended(status: StatusCode, started: number | undefined): void;
}

export interface RpcServerOptions {
  /** Largest message accepted, in bytes, also after decompression. Default: 4 MiB. */
  readonly maxReceiveBytes?: number;
  /** Maximum number of concurrent calls per connection. Default: 100,000. */
  readonly maxConcurrentStreams?: number | undefined;
  /** Idle time before a client is pinged. Default: two hours. */
  readonly keepaliveMs?: number;
  /** Timeout of a ping. Default: 20 seconds. */
  readonly keepaliveTimeoutMs?: number;
  /** A client that repeatedly pings more often than this is disconnected. Default: five seconds. Ignored by grpc-js. */
  readonly minPingIntervalMs?: number;
  /**
   * Approximate timeout for an idle connection, an incomplete request or an unread response. Default: none. Ignored by
   * grpc-js.
   */
  readonly staleMs?: number;
  /**
   * Called with a call's headers, before its body is read; throws an RpcError to reject it. The returned function is
   * called when the response was sent or the call was cancelled. Ignored by grpc-js.
   */
  readonly admit?: (
    context: CallContext,
    method: Method,
    headers: readonly { readonly name: string; readonly value: string }[],
  ) => () => void;
  /** Handles non-gRPC requests, which are otherwise rejected. Ignored by grpc-js. */
  readonly onRequest?: HttpHandler;
  /** Called with every error that is not an RpcError, and with the method's path. */
  readonly onBug?: (path: string, error: unknown) => void;
  /** Called with the length of each message, without its framing. */
  readonly onReceived?: (bytes: number) => void;
  readonly onSent?: (bytes: number) => void;
  /** Called once for each implemented method. */
  readonly observe?: (method: Method) => CallObserver;
}

export interface RpcServer {
  /** Adds the implementation of a service. Methods without a handler return UNIMPLEMENTED. */
  add<T extends ServiceTable>(table: T, handlers: Handlers<T>): void;
  /**
   * Serves an HTTP/2 connection from its first byte, and takes ownership of the socket.
   * @param limits replace the server's own for this connection. Ignored by grpc-js.
   */
  accept(socket: Duplex, limits?: { readonly maxConcurrentStreams: number }): void;
  /** Stops accepting calls, gives running ones `graceMs` to finish, and then closes all connections. */
  close(graceMs: number): Promise<void>;
}
