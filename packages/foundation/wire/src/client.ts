/**
 * The gRPC client: it turns a service table into functions that make calls over a channel. A channel connects to
 * exactly one target. Choosing the target, and deciding when a call is safe to retry, is left to the caller.
 */
import type { Socket } from 'node:net';
import { startTimer } from '@flotilla/base';
import { GrpcJsConnection } from './grpc-js/connection.ts';
import { BuiltinConnection, type EncodedHead } from './grpc/call-connection.ts';
import {
  type ChannelContext,
  type RenewableTls,
  connectorTo,
  parseSocketAddress,
  channelTlsOptions,
} from './sockets/channel-socket.ts';
import { callHead } from './grpc/call-head.ts';
import { CallChannel, type CallChannelOptions } from './grpc/channel.ts';
import { callStreaming } from './grpc/client-streaming.ts';
import { callUnary } from './grpc/client-unary.ts';
import type { BidiMethod, Method, ServerStreamMethod, ServiceTable, UnaryMethod } from './rpc/service.ts';
import { RpcError, StatusCode } from './rpc/status.ts';
import { defaultMaxReceiveBytes } from './rpc/message-size.ts';

/** The gRPC client implementations: `@grpc/grpc-js`, and Flotilla's own. */
export const grpcEngines = ['grpc-js', 'builtin'] as const;

export type GrpcEngine = (typeof grpcEngines)[number];

/**
 * The options for `openChannel`. The default engine is `builtin`. Only that engine supports `connect` (a custom dialer)
 * and `maxFieldBytes`, because grpc-js opens its own sockets and reads whole messages.
 */
export type ChannelOptions = ChannelSettings &
  (
    | { readonly engine?: GrpcEngine; readonly connect?: never; readonly maxFieldBytes?: never }
    | {
        readonly engine?: 'builtin';
        readonly connect?: () => Socket;
        /**
         * Truncates each field of a unary response to this many bytes while the response is received. The value must be
         * at least 16 KiB, and the response must not contain nested messages.
         */
        readonly maxFieldBytes?: number;
      }
  );

interface ChannelSettings {
  /** The server's address, as `host:port` or `unix:PATH`. */
  readonly target: string;
  /** The TLS settings. If they are omitted, the connection is plaintext. */
  readonly tls?: RenewableTls | ChannelContext;
  /** The maximum size of a received message in bytes, both before and after decompression. Default: 4 MiB. */
  readonly maxReceiveBytes?: number;
  /** The maximum delay between reconnection attempts, in milliseconds. Default: 1,000. */
  readonly maxReconnectBackoffMs?: number;
  /**
   * Milliseconds without data from the server after which a keepalive ping is sent, if calls are active. Default:
   * 10,000.
   */
  readonly keepaliveMs?: number;
  /** Milliseconds to wait for the acknowledgment of a keepalive ping. Default: 10,000. */
  readonly keepaliveTimeoutMs?: number;
}

/**
 * A connection to one gRPC server. It connects on first use, and reconnects on the next call after the connection is
 * lost.
 */
export interface Channel {
  readonly target: string;
  readonly calls: CallChannel;
  /** Closes the channel. New calls are rejected, and calls in progress are allowed to finish. */
  close(): void;
}

export interface CallOptions {
  readonly signal?: AbortSignal | undefined;
  /** Milliseconds from now until the call fails with DEADLINE_EXCEEDED. Default: none. */
  readonly timeoutMs?: number;
  readonly metadata?: Readonly<Record<string, string>> | undefined;
  /** If true, the call waits for a connection instead of failing with UNAVAILABLE while the server is unreachable. */
  readonly waitForReady?: boolean;
}

type CallOf<M> =
  M extends UnaryMethod<infer ReqIn, infer _Req, infer _ResIn, infer Res>
    ? (request: ReqIn, options?: CallOptions) => Promise<Res>
    : M extends ServerStreamMethod<infer ReqIn, infer _Req, infer _ResIn, infer Res>
      ? (request: ReqIn, options?: CallOptions) => AsyncIterable<Res>
      : M extends BidiMethod<infer ReqIn, infer _Req, infer _ResIn, infer Res>
        ? (requests: AsyncIterable<ReqIn>, options?: CallOptions) => AsyncIterable<Res>
        : never;

/** A client with one function for each method of a service. Failed calls throw {@link RpcError}. */
export type ServiceClient<T extends ServiceTable> = { readonly [K in keyof T]: CallOf<T[K]> };

/** Creates a channel to a gRPC server. It does not connect until the first call. */
export function openChannel(options: ChannelOptions): Channel {
  const { target, tls } = options;
  const authority = target.startsWith('unix:') ? 'localhost' : target;
  const maxReceiveBytes = options.maxReceiveBytes ?? defaultMaxReceiveBytes;
  const calls = new CallChannel({
    scheme: tls ? 'https' : 'http',
    authority,
    open: connectionFactory(options, { authority, maxReceiveBytes }),
    maxReceiveBytes,
    maxFieldBytes: options.maxFieldBytes,
    maxReconnectBackoffMs: options.maxReconnectBackoffMs ?? 1000,
  });
  return { target, calls, close: () => calls.close() };
}

function connectionFactory(
  settings: ChannelOptions,
  shared: Pick<CallChannelOptions, 'authority' | 'maxReceiveBytes'>,
): CallChannelOptions['open'] {
  const { engine, target, tls, connect, keepaliveMs = 10_000, keepaliveTimeoutMs = 10_000 } = settings;
  if (typeof tls === 'function') return (user) => connectionFactory({ ...settings, tls: tls() }, shared)(user);
  const keepalive = { keepaliveMs, keepaliveTimeoutMs };
  if (engine === 'grpc-js') {
    const address = parseSocketAddress(target);
    const options = { ...shared, ...keepalive, address, tls: tls && channelTlsOptions(address, tls) };
    return (user) => new GrpcJsConnection(options, user);
  }
  const dial = connect ?? connectorTo(target, tls);
  return (user) => new BuiltinConnection(dial(), keepalive, user);
}

/** Creates a client for the service `table`, whose functions make calls over `channel`. */
export function connectService<T extends ServiceTable>(channel: Channel, table: T): ServiceClient<T> {
  const functions: Record<string, unknown> = {};
  for (const [name, method] of Object.entries<Method>(table)) functions[name] = callOf(channel.calls, method);
  return functions as ServiceClient<T>;
}

function callOf(channel: CallChannel, method: Method): unknown {
  const headOf = headsOf(channel, method.path);
  const decode = (bytes: Uint8Array): unknown => method.response.decode(bytes);
  const encode = (request: unknown): Uint8Array => method.request.encode(request);
  const settingsOf = (options: CallOptions) => {
    if (options.signal?.aborted === true) {
      throw new RpcError(StatusCode.CANCELLED, 'call was cancelled', { wasNeverSent: true });
    }
    const { signal, timeoutMs, waitForReady = false } = options;
    return { signal, timeoutMs, waitForReady, head: headOf(options), decode };
  };
  switch (method.kind) {
    case 'unary':
      return async (request: unknown, options: CallOptions = {}) => {
        const { signal, timeoutMs, waitForReady, head } = settingsOf(options);
        return callUnary(channel, { signal, timeoutMs, waitForReady, head, decode, message: encode(request) });
      };
    case 'serverStream':
      return async function* (request: unknown, options: CallOptions = {}) {
        yield* callStreaming(channel, { ...settingsOf(options), encode, messages: encode(request) });
      };
    case 'bidi':
      return async function* (requests: AsyncIterable<unknown>, options: CallOptions = {}) {
        yield* callStreaming(channel, { ...settingsOf(options), encode, messages: requests });
      };
  }
}

/**
 * Returns a function that encodes the request headers for calls to one method. Consecutive calls usually have the same
 * headers, so the last encoded block is reused. The server can then also recognize the identical bytes and skip
 * decoding them.
 */
function headsOf({ options }: CallChannel, path: string): (call: CallOptions) => EncodedHead {
  const { scheme, authority } = options;
  let last: EncodedHead | undefined;
  return ({ timeoutMs, metadata }) => {
    if (last && last.timeoutMs === timeoutMs && last.metadata === metadata) return last;
    const head = { scheme, authority, path, timeoutMs, metadata };
    last = { ...head, block: callHead(head) };
    return last;
  };
}

/** Limits how long `hasAnswered` waits for a channel's connection attempt. */
export interface ConnectLimits {
  readonly timeoutMs: number;
  readonly signal?: AbortSignal | undefined;
}

/**
 * Connects the channel if it is not connected yet. Resolves to true if the target accepted or refused the connection
 * before the timeout or abort. False means that the target is down, unreachable or not ready, so a call to it would
 * hang.
 */
export function hasAnswered({ calls }: Channel, { timeoutMs, signal }: ConnectLimits): Promise<boolean> {
  return new Promise((resolve) => {
    const settle = (isAnswered: boolean): void => {
      timer.cancel();
      signal?.removeEventListener('abort', giveUp);
      resolve(isAnswered);
    };
    const giveUp = (): void => settle(false);
    const timer = startTimer(timeoutMs, giveUp);
    signal?.addEventListener('abort', giveUp, { once: true });
    if (signal?.aborted === true) return giveUp();
    calls.attempt(() => settle(true));
  });
}
