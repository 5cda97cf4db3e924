/**
 * Service tables and their handlers. A service is data (paths and codecs); its implementation is a table of plain,
 * transport-independent functions. `server.ts` mounts a table, and `client.ts` calls one.
 */

/** Bytes ↔ message of one direction of a method. */
export interface Codec<In, Out> {
  encode(message: In): Uint8Array;
  decode(bytes: Uint8Array): Out;
}

interface MethodBase<ReqIn, Req, ResIn, Res> {
  readonly path: string;
  readonly request: Codec<ReqIn, Req>;
  readonly response: Codec<ResIn, Res>;
}

export interface UnaryMethod<ReqIn, Req, ResIn, Res> extends MethodBase<ReqIn, Req, ResIn, Res> {
  readonly kind: 'unary';
}

/** One request, a stream of responses. */
export interface ServerStreamMethod<ReqIn, Req, ResIn, Res> extends MethodBase<ReqIn, Req, ResIn, Res> {
  readonly kind: 'serverStream';
}

/** Bidirectional streaming. */
export interface BidiMethod<ReqIn, Req, ResIn, Res> extends MethodBase<ReqIn, Req, ResIn, Res> {
  readonly kind: 'bidi';
}

// A table holds methods of many message types: only `any` is assignable both ways here.
/* oxlint-disable typescript/no-explicit-any */
export type Method =
  | UnaryMethod<any, any, any, any>
  | ServerStreamMethod<any, any, any, any>
  | BidiMethod<any, any, any, any>;
/* oxlint-enable typescript/no-explicit-any */

/** Method name → method. */
export type ServiceTable = Readonly<Record<string, Method>>;

/** A pre-encoded response, for messages that are sent on many calls. */
export class Encoded {
  /** The pieces of the response, in order. */
  readonly parts: readonly Uint8Array[];

  constructor(...parts: readonly Uint8Array[]) {
    this.parts = parts;
  }

  /** The whole response. Several parts are copied into one buffer. */
  get bytes(): Uint8Array {
    const [first] = this.parts;
    return first && this.parts.length === 1 ? first : Buffer.concat(this.parts);
  }
}

/** Consecutive pre-encoded responses that share a prefix and a suffix. */
export interface EncodedRun {
  readonly head: Uint8Array;
  /** The few bytes that differ between the responses. */
  readonly middles: readonly Uint8Array[];
  readonly tail: Uint8Array;
}

/** The identity that a TLS client certificate proved. */
export interface ClientCertificate {
  readonly commonName: string;
  readonly organizations: readonly string[];
  /** Expiry in milliseconds since the epoch. A connection may outlive its client's certificate. */
  readonly validUntilMs: number;
  /** The whole certificate. Absent where there is no TLS, as in a simulation. */
  readonly der?: Uint8Array;
}

/** The context of a call, for its handler. */
export interface CallContext {
  /** Aborted when the client cancelled, the deadline passed, the connection ended or the server stops. */
  readonly signal: AbortSignal;
  /** The first value of a metadata key (lower case), or undefined. */
  metadata(key: string): string | undefined;
  /** The encoded request; empty for client-streaming methods. Valid for the whole call. */
  readonly requestBytes: Uint8Array;
  /** Remote address, for logs. */
  readonly peer: string;
  /** Set on a TLS connection whose client certificate was verified. */
  readonly clientCertificate: ClientCertificate | undefined;
}

export type UnaryHandler<Req, ResIn> = (
  request: Req,
  context: CallContext,
) => Promise<ResIn | Encoded> | ResIn | Encoded;
export type ServerStreamHandler<Req, ResIn> = (request: Req, context: CallContext) => AsyncIterable<ResIn | Encoded>;
export type BidiHandler<Req, ResIn> = (
  requests: AsyncIterable<Req>,
  context: CallContext,
) => AsyncIterable<ResIn | Encoded>;

/**
 * The requests of a pushed stream: iterate them, or take each as it arrives without a promise for each. Use only one of
 * the two ways, and only once.
 */
export interface RequestStream<Req> extends AsyncIterable<Req> {
  /**
   * Calls `take` with each request, in order and possibly before it returns. Resolves at the end of the requests or of
   * the call; rejects with what `take` throws, or when a request can't be read.
   */
  forEach(take: (request: Req) => void): Promise<void>;
}

/** The sink for a push handler's responses. The methods never throw, and do nothing after the call has ended. */
export interface ResponseSink<ResIn> {
  /**
   * Sends a response. Returns false when the client reads too slowly. The caller must then wait for {@link drained},
   * because further writes are kept in memory. The bytes of an {@link Encoded} must not be modified afterwards.
   */
  write(response: ResIn | Encoded): boolean;
  /**
   * Writes several similar responses. Present where that is cheaper than separate calls of {@link write}. Pass at most
   * a few tens of KiB.
   */
  writeRun?(run: EncodedRun): boolean;
  /** Resolves when the backlog is small again, or when the call is over. */
  drained(): Promise<void>;
  /** Ends the call after the pending writes, with OK or the status of `error`. Only the first call counts. */
  end(error?: Error): void;
}

/**
 * A streaming handler that writes to a sink, without a promise per message. The call lasts until `sink.end`, which must
 * follow soon after `context.signal` is aborted. An exception or a rejected promise also ends it.
 */
export type PushHandler<Input, ResIn> = (
  input: Input,
  sink: ResponseSink<ResIn>,
  context: CallContext,
) => Promise<void> | void;

/** A handler in the push form; created by {@link pushStreamHandler}. */
export class Pushed<Input, ResIn> {
  readonly handler: PushHandler<Input, ResIn>;

  constructor(handler: PushHandler<Input, ResIn>) {
    this.handler = handler;
  }
}

/**
 * Registers a stream's handler in the push form: `Watch: pushStreamHandler((requests, sink, context) => …)`. The input is the request
 * of a server stream and the {@link RequestStream} of a bidirectional one.
 */
export function pushStreamHandler<Input, ResIn>(handler: PushHandler<Input, ResIn>): Pushed<Input, ResIn> {
  return new Pushed(handler);
}

/** The function that implements a method. A stream's handler must end soon after `context.signal` is aborted. */
export type HandlerOf<M> =
  M extends UnaryMethod<infer _ReqIn, infer Req, infer ResIn, infer _Res>
    ? UnaryHandler<Req, ResIn>
    : M extends ServerStreamMethod<infer _ReqIn, infer Req, infer ResIn, infer _Res>
      ? ServerStreamHandler<Req, ResIn> | Pushed<Req, ResIn>
      : M extends BidiMethod<infer _ReqIn, infer Req, infer ResIn, infer _Res>
        ? BidiHandler<Req, ResIn> | Pushed<RequestStream<Req>, ResIn>
        : never;

/** An implementation of a service. An omitted method returns UNIMPLEMENTED. */
export type Handlers<T extends ServiceTable> = { readonly [K in keyof T]?: HandlerOf<T[K]> };

/** The part of a protobufjs message class that a codec uses. */
interface MessageClass<In, Out> {
  encode(message: In): { finish(): Uint8Array };
  decode(bytes: Uint8Array): Out;
}

/** The codec of a generated message class. */
export function messageCodec<In, Out>(type: MessageClass<In, Out>): Codec<In, Out> {
  return {
    encode: (message) => type.encode(message).finish(),
    decode: (bytes) => type.decode(bytes),
  };
}

export function unaryMethod<ReqIn, Req, ResIn, Res>(
  path: string,
  request: MessageClass<ReqIn, Req>,
  response: MessageClass<ResIn, Res>,
): UnaryMethod<ReqIn, Req, ResIn, Res> {
  return { kind: 'unary', path, request: messageCodec(request), response: messageCodec(response) };
}

export function serverStream<ReqIn, Req, ResIn, Res>(
  path: string,
  request: MessageClass<ReqIn, Req>,
  response: MessageClass<ResIn, Res>,
): ServerStreamMethod<ReqIn, Req, ResIn, Res> {
  return { kind: 'serverStream', path, request: messageCodec(request), response: messageCodec(response) };
}

export function bidiMethod<ReqIn, Req, ResIn, Res>(
  path: string,
  request: MessageClass<ReqIn, Req>,
  response: MessageClass<ResIn, Res>,
): BidiMethod<ReqIn, Req, ResIn, Res> {
  return { kind: 'bidi', path, request: messageCodec(request), response: messageCodec(response) };
}
