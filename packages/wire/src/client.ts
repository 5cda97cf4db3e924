/**
 * Calls service tables over a channel. One channel is one target; the caller chooses the target, and decides when to
 * retry and what is safe to repeat.
 */
import type { Socket } from 'node:net';
import { startTimer } from '@flotilla/base';
import { type ChannelContext, type ChannelTls, connectorTo } from './sockets/channel-socket.ts';
import { callHead } from './grpc/call-head.ts';
import { CallChannel } from './grpc/channel.ts';
import { callStreaming } from './grpc/client-streaming.ts';
import { callUnary } from './grpc/client-unary.ts';
import type { BidiMethod, Method, ServerStreamMethod, ServiceTable, UnaryMethod } from './rpc/service.ts';
import { RpcError, StatusCode } from './rpc/status.ts';

export interface ChannelOptions {
  /** `host:port`, or `unix:PATH`. */
  readonly target: string;
  /** Absent: clear text. */
  readonly tls?: ChannelTls | ChannelContext;
  /** Connects to the target where a plain connection does not reach it. */
  readonly connect?: () => Socket;
  /** Largest message accepted, bytes. Default: unlimited. */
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
  readonly signal?: AbortSignal;
  /** Milliseconds from now until the call fails with DEADLINE_EXCEEDED. Default: none. */
  readonly timeoutMs?: number;
  readonly metadata?: Readonly<Record<string, string>>;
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

/** Opens no connection yet: the first call does. */
export function openChannel(options: ChannelOptions): Channel {
  const { target, tls } = options;
  const calls = new CallChannel({
    scheme: tls ? 'https' : 'http',
    authority: target.startsWith('unix:') ? 'localhost' : target,
    connect: options.connect ?? connectorTo(target, tls),
    maxReceiveBytes: options.maxReceiveBytes ?? Infinity,
    maxReconnectBackoffMs: options.maxReconnectBackoffMs ?? 1000,
    keepaliveMs: options.keepaliveMs ?? 10_000,
    keepaliveTimeoutMs: options.keepaliveTimeoutMs ?? 10_000,
  });
  return { target, calls, close: () => calls.close() };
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
      return async (request: unknown, options: CallOptions = {}) =>
        callUnary(channel, { ...settingsOf(options), message: encode(request) });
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
function headsOf({ options }: CallChannel, path: string): (call: CallOptions) => Uint8Array {
  let last: { readonly call: CallOptions; readonly head: Uint8Array } | undefined;
  return (call) => {
    const { timeoutMs, metadata } = call;
    if (last && last.call.timeoutMs === timeoutMs && last.call.metadata === metadata) return last.head;
    const { scheme, authority } = options;
    const head = callHead({ scheme, authority, path, timeoutMs, metadata });
    last = { call: { ...(timeoutMs !== undefined && { timeoutMs }), ...(metadata && { metadata }) }, head };
    return head;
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
