/**
 * Calls service tables over a channel. One channel is one target; the caller chooses the target, and decides when to
 * retry and what is safe to repeat.
 */
import type { Socket } from 'node:net';
import { startTimer } from '@flotilla/base';
import { GrpcJsConnection } from './grpc-js/connection.ts';
import { BuiltinConnection, type EncodedHead } from './grpc/call-connection.ts';
import {
  type ChannelContext,
  type ChannelTls,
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

/** The default engine is `builtin`. Only it can take a custom dialer, as grpc-js opens its own sockets, or cut fields. */
export type ChannelOptions = ChannelSettings &
  (
    | { readonly engine?: GrpcEngine; readonly connect?: never; readonly maxFieldBytes?: never }
    | {
        readonly engine?: 'builtin';
        readonly connect?: () => Socket;
        /** Cuts each field of a unary response to this many bytes, at least 16 KiB, while it arrives. It must have no nested messages. */
        readonly maxFieldBytes?: number;
      }
  );

interface ChannelSettings {
  /** `host:port`, or `unix:PATH`. */
  readonly target: string;
  /** Absent: clear text. */
  readonly tls?: ChannelTls | ChannelContext;
  /** Largest message accepted, in bytes, also after decompression. Default: 4 MiB. */
  readonly maxReceiveBytes?: number;
  /** Largest pause between attempts to connect again, milliseconds. Default: 1,000. */
  readonly maxReconnectBackoffMs?: number;
  /** A server that is silent for this long while calls are under way is pinged, milliseconds. Default: 10,000. */
  readonly keepaliveMs?: number;
  /** Time for the answer to a ping, milliseconds. Default: 10,000. */
  readonly keepaliveTimeoutMs?: number;
}

/** A connection to one target, opened on first use and again after a loss. */
export interface Channel {
  readonly target: string;
  readonly calls: CallChannel;
  /** Accepts no more calls. Running calls may finish. */
  close(): void;
}

export interface CallOptions {
  readonly signal?: AbortSignal | undefined;
  /** Milliseconds from now until the call fails with DEADLINE_EXCEEDED. Default: none. */
  readonly timeoutMs?: number;
  readonly metadata?: Readonly<Record<string, string>> | undefined;
  /** Wait for a connection instead of failing with UNAVAILABLE when there is none. */
  readonly waitForReady?: boolean;
}

export type CallOf<M> =
  M extends UnaryMethod<infer ReqIn, infer _Req, infer _ResIn, infer Res>
    ? (request: ReqIn, options?: CallOptions) => Promise<Res>
    : M extends ServerStreamMethod<infer ReqIn, infer _Req, infer _ResIn, infer Res>
      ? (request: ReqIn, options?: CallOptions) => AsyncIterable<Res>
      : M extends BidiMethod<infer ReqIn, infer _Req, infer _ResIn, infer Res>
        ? (requests: AsyncIterable<ReqIn>, options?: CallOptions) => AsyncIterable<Res>
        : never;

/** A service's methods as functions. Failed calls throw {@link RpcError}. */
export type ServiceClient<T extends ServiceTable> = { readonly [K in keyof T]: CallOf<T[K]> };

/** Connects lazily, on the first call. */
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
  { engine, target, tls, connect, keepaliveMs = 10_000, keepaliveTimeoutMs = 10_000 }: ChannelOptions,
  shared: Pick<CallChannelOptions, 'authority' | 'maxReceiveBytes'>,
): CallChannelOptions['open'] {
  const keepalive = { keepaliveMs, keepaliveTimeoutMs };
  if (engine === 'grpc-js') {
    const address = parseSocketAddress(target);
    const options = { ...shared, ...keepalive, address, tls: tls && channelTlsOptions(address, tls) };
    return (user) => new GrpcJsConnection(options, user);
  }
  const dial = connect ?? connectorTo(target, tls);
  return (user) => new BuiltinConnection(dial(), keepalive, user);
}

/** The methods of `table` as functions that call over `channel`. */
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
 * Calls of one method mostly have the same headers, so the last header block is reused. Servers recognise it by its
 * bytes too.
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

/** Waits for a channel's connection attempt. */
export interface ConnectLimits {
  readonly timeoutMs: number;
  readonly signal?: AbortSignal | undefined;
}

/**
 * Connects, if not connected yet. Resolves with whether the target accepted or refused the connection within the
 * limits. A target that does neither is down, unreachable or not ready, and a call would wait for it.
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
