/** Defines the interface and options that both gRPC server implementations (built-in and grpc-js) share. */
import type { Duplex } from 'node:stream';
import type { ClientBudget } from '@flotilla/base';
import type { HttpHandler } from './http-exchange.ts';
import type { CallContext, Handlers, Method, ServiceTable } from './service.ts';
import type { RpcError, StatusCode } from './status.ts';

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
  /** The maximum size of a received message in bytes, both before and after decompression. Default: 4 MiB. */
  readonly maxReceiveBytes?: number;
  /** Maximum number of concurrent calls per connection. Default: 100,000. */
  readonly maxConcurrentStreams?: number | undefined;
  /** Idle time before a client is pinged. Default: two hours. */
  readonly keepaliveMs?: number;
  /** The time to wait for the acknowledgment of a keepalive ping. Default: 20 seconds. */
  readonly keepaliveTimeoutMs?: number;
  /**
   * The minimum interval between a client's pings. A client that repeatedly pings more often is disconnected. Default:
   * five seconds. Ignored by grpc-js.
   */
  readonly minPingIntervalMs?: number;
  /**
   * Approximate timeout for an idle connection, an incomplete request or an unread response. Default: none. Ignored by
   * grpc-js.
   */
  readonly staleMs?: number;
  /**
   * An admission hook that is called with each call's headers, before the body is read. It throws an RpcError to reject
   * the call. The function that it returns is called when the response has been sent or the call is canceled. Ignored
   * by grpc-js.
   */
  readonly admit?: (
    context: CallContext,
    method: Method,
    headers: readonly { readonly name: string; readonly value: string }[],
  ) => () => void;
  /** Counts what clients hold, and ends the calls of the slowest when it is full. Ignored by grpc-js. */
  readonly budget?: ClientBudget;
  /**
   * Milliseconds after which connections with more input wait for the next iteration of the event loop. Default: no
   * limit. Ignored by grpc-js.
   */
  readonly readSliceMs?: number;
  /** Handles non-gRPC requests, which are otherwise rejected. Ignored by grpc-js. */
  readonly onRequest?: HttpHandler;
  /** Called with the method's path and the error whenever a handler throws something other than an RpcError. */
  readonly onBug?: (path: string, error: unknown) => void;
  /**
   * Called with the size of each received message, excluding the gRPC prefix. `onSent` does the same for sent messages.
   */
  readonly onReceived?: (bytes: number) => void;
  readonly onSent?: (bytes: number) => void;
  /** Creates the observer for a method's calls. It is called once for each method that has a handler. */
  readonly observe?: (method: Method) => CallObserver;
}

export interface RpcServer {
  /** Adds the implementation of a service. Methods without a handler return UNIMPLEMENTED. */
  add<T extends ServiceTable>(table: T, handlers: Handlers<T>): void;
  /**
   * Serves an HTTP/2 connection, starting with its preface, and takes ownership of the socket.
   * @param limits overrides the server's limits for this connection. Ignored by grpc-js.
   */
  accept(socket: Duplex, limits?: { readonly maxConcurrentStreams: number }): void;
  /** Returns for how many milliseconds `readSliceMs` has kept requests unread without a break. Absent in grpc-js. */
  backlogMs?(): number;
  /**
   * Calls `refusal` before each request of an added unary method is decoded, and fails the call with the error that it
   * returns. That is cheaper than a failure in the handler. Absent in grpc-js.
   */
  refuseEarly?(method: Method, refusal: () => RpcError | undefined): void;
  /** Sends GOAWAY on the open connections, which close after their calls. Absent in grpc-js. */
  shutDownConnections?(): void;
  /** Stops accepting calls, gives the calls in progress `graceMs` to finish, and then closes all connections. */
  close(graceMs: number): Promise<void>;
}
