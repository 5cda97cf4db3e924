/** A gRPC server under service tables, whichever implements it. */
import type { Duplex } from 'node:stream';
import type { HttpHandler } from './http-exchange.ts';
import type { CallContext, Handlers, Method, ServiceTable } from './service.ts';
import type { StatusCode } from './status.ts';

/** Observes the calls of one method. */
export interface CallObserver {
  /** A handler begins. What this returns is given back at its end. */
  started(context: CallContext): number | undefined;
  /** A request came in a stream of them. */
  received(): void;
  /** So many responses left in a stream of them. */
  sent(count: number): void;
  /** Called at the end of the call, with its status. */
  ended(status: StatusCode, started: number | undefined): void;
}

export interface RpcServerOptions {
  /** Largest message accepted, bytes. Default: unlimited. */
  readonly maxReceiveBytes?: number;
  /** Calls that a connection may have under way. Default: 100,000. */
  readonly maxConcurrentStreams?: number | undefined;
  /** A client that is silent for so long is pinged. Default: two hours. */
  readonly keepaliveMs?: number;
  /** A ping is to be answered within this time. Default: 20 seconds. */
  readonly keepaliveTimeoutMs?: number;
  /** A client that pings more often than this, several times in a row, is cut off. Default: five seconds. Not with grpc-js. */
  readonly minPingIntervalMs?: number;
  /**
   * Roughly how long the server keeps an idle connection, an incomplete request, or an answer that is not read.
   * Default: for ever. Not with grpc-js.
   */
  readonly staleMs?: number;
  /**
   * Asked when the head of a call has come, before anything else of it is read; throws an RpcError to refuse it. What it returns is
   * called when the call is over: its answer has left, or nobody waits for it any more. Not with grpc-js.
   */
  readonly admit?: (
    context: CallContext,
    method: Method,
    headers: readonly { readonly name: string; readonly value: string }[],
  ) => () => void;
  /** Answers requests that are no gRPC calls; without it they are refused. Not with grpc-js. */
  readonly onRequest?: HttpHandler;
  /** Called with every error that is not an RpcError, and with the method's path. */
  readonly onBug?: (path: string, error: unknown) => void;
  /** Called with the length of each message, without its framing. */
  readonly onReceived?: (bytes: number) => void;
  readonly onSent?: (bytes: number) => void;
  /** Asked once for each method that is implemented. */
  readonly observe?: (method: Method) => CallObserver;
}

export interface RpcServer {
  /** Adds the implementation of a service. Methods without a handler answer UNIMPLEMENTED. */
  add<T extends ServiceTable>(table: T, handlers: Handlers<T>): void;
  /** Serves a connection whose client speaks HTTP/2, from its first byte on. Owns the socket from now on. */
  accept(socket: Duplex): void;
  /** Takes no new calls, lets those under way finish for `graceMs`, then ends all connections. */
  close(graceMs: number): Promise<void>;
}
