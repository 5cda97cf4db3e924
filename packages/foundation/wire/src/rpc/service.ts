/**
 * Defines service tables and the types of their handlers. A service table is plain data that lists the path and codecs
 * of each gRPC method. A service's implementation is a matching table of functions that do not depend on the transport.
 * `server.ts` serves a table, and `client.ts` makes calls to it.
 */

/** Encodes and decodes either the request or the response message of a method. */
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

/** A server-streaming method, which takes one request and returns a stream of responses. */
export interface ServerStreamMethod<ReqIn, Req, ResIn, Res> extends MethodBase<ReqIn, Req, ResIn, Res> {
  readonly kind: 'serverStream';
}

/** A bidirectional streaming method, which takes a stream of requests and returns a stream of responses. */
export interface BidiMethod<ReqIn, Req, ResIn, Res> extends MethodBase<ReqIn, Req, ResIn, Res> {
  readonly kind: 'bidi';
}

// A table mixes methods with different message types. Those types are both inputs and outputs, so only `any` fits all
// of them.
/* oxlint-disable typescript/no-explicit-any */
export type Method =
  | UnaryMethod<any, any, any, any>
  | ServerStreamMethod<any, any, any, any>
  | BidiMethod<any, any, any, any>;
/* oxlint-enable typescript/no-explicit-any */

/** The methods of a gRPC service, keyed by method name. */
export type ServiceTable = Readonly<Record<string, Method>>;

/** A response that is already encoded, so that the same message can be sent on many calls without encoding it again. */
export class Encoded {
  /** The buffers that make up the encoded response, in order. */
  readonly parts: readonly Uint8Array[];

  constructor(...parts: readonly Uint8Array[]) {
    this.parts = parts;
  }

  get length(): number {
    let length = 0;
    for (const part of this.parts) length += part.length;
    return length;
  }

  /** The whole encoded response as one buffer. This makes a copy if there are several parts. */
  get bytes(): Uint8Array {
    const [first] = this.parts;
    return first && this.parts.length === 1 ? first : Buffer.concat(this.parts);
  }
}

/** Receives the bytes of one response. The methods do nothing after the call has ended. */
export interface PieceSink {
  /** Sends the next bytes, which must not be modified afterwards. If it returns false, wait for {@link drained}. */
  write(piece: Uint8Array): boolean;
  /** Resolves when the client has read enough, or when the call has ended. */
  drained(): Promise<void>;
}

/**
 * An encoded response that is too large to be held in memory, and is produced as fast as the client reads it. Whoever
 * receives it must call `send` or `whole` exactly once.
 */
export class Paced {
  readonly length: number;
  /** Writes all bytes to the sink. If it rejects, the call must end with that error. */
  readonly send: (sink: PieceSink) => Promise<void>;

  constructor(length: number, send: (sink: PieceSink) => Promise<void>) {
    this.length = length;
    this.send = send;
  }

  /** Collects the response, for a receiver that cannot take it in pieces. */
  async whole(): Promise<Encoded> {
    const pieces: Uint8Array[] = [];
    await this.send({ write: (piece) => pieces.push(piece) > 0, drained: () => Promise.resolve() });
    return new Encoded(Buffer.concat(pieces));
  }
}

/**
 * A sequence of encoded responses that share a prefix and a suffix. Response `i` is `head`, then `middles[i]`, then
 * `tail`.
 */
export interface EncodedRun {
  readonly head: Uint8Array;
  /** One entry per response, with the few bytes in which the responses differ. */
  readonly middles: readonly Uint8Array[];
  readonly tail: Uint8Array;
}

/** The identity from a verified TLS client certificate. */
export interface ClientCertificate {
  readonly commonName: string;
  readonly organizations: readonly string[];
  /** The certificate's expiry time, in milliseconds since the epoch. A connection can stay open beyond it. */
  readonly validUntilMs: number;
  /** The DER-encoded certificate. It is absent when no real TLS is used, as in a simulation. */
  readonly der?: Uint8Array;
}

/** Information about a call, which is passed to the call's handler. */
export interface CallContext {
  /**
   * A signal that is aborted when the client cancels, the deadline passes, the connection closes or the server stops.
   */
  readonly signal: AbortSignal;
  /**
   * Returns the first value of a request metadata key, or undefined if there is none. The key must be in lower case.
   */
  metadata(key: string): string | undefined;
  /**
   * The encoded request message, which stays valid for the whole call. It is empty for a method with streaming
   * requests.
   */
  readonly requestBytes: Uint8Array;
  /** The client's address, for logging. */
  readonly peer: string;
  /** The client's identity if the connection uses TLS with a verified client certificate, and undefined otherwise. */
  readonly clientCertificate: ClientCertificate | undefined;
  /**
   * Resets the call's stream and discards its unsent responses. The client sees RESOURCE_EXHAUSTED. Only the built-in
   * server has this method.
   */
  disconnect?(): void;
}

export type UnaryHandler<Req, ResIn> = (
  request: Req,
  context: CallContext,
) => Promise<ResIn | Encoded | Paced> | ResIn | Encoded;
export type ServerStreamHandler<Req, ResIn> = (request: Req, context: CallContext) => AsyncIterable<ResIn | Encoded>;
export type BidiHandler<Req, ResIn> = (
  requests: AsyncIterable<Req>,
  context: CallContext,
) => AsyncIterable<ResIn | Encoded>;

/**
 * The incoming requests of a bidirectional call with a push handler. Read them either by async iteration or with
 * `forEach`, which avoids a promise per request. Use only one of the two, and only once.
 */
export interface RequestStream<Req> extends AsyncIterable<Req> {
  /**
   * Calls `take` with each request in order, possibly before `forEach` returns. Resolves when the requests or the call
   * end. Rejects if `take` throws or a request cannot be read.
   */
  forEach(take: (request: Req) => void): Promise<void>;
}

/** The sink for a push handler's responses. The methods never throw, and do nothing after the call has ended. */
export interface ResponseSink<ResIn> {
  /**
   * Sends a response. Returns false if the client is reading too slowly. The caller must then wait for {@link drained},
   * because further writes are buffered in memory. The bytes of an {@link Encoded} must not be modified afterwards.
   */
  write(response: ResIn | Encoded): boolean;
  /**
   * Sends several similar responses together. A sink implements it only if that is cheaper than separate {@link write}
   * calls. Pass at most a few tens of KiB.
   */
  writeRun?(run: EncodedRun): boolean;
  /**
   * Sends a paced response, if the sink can take one in pieces. Nothing else may be written until it has settled. If it
   * rejects, the caller must end the call.
   */
  writePaced?(response: Paced): Promise<void>;
  /** Resolves when the write buffer has drained enough to write again, or when the call has ended. */
  drained(): Promise<void>;
  /**
   * Ends the call after the pending writes, with the status OK or the status of `error`. Only the first call to `end`
   * has an effect.
   */
  end(error?: Error): void;
}

/**
 * A streaming handler that writes its responses to a sink, which avoids a promise per message. The call lasts until the
 * handler calls `sink.end`, throws or rejects. The handler must end the call soon after `context.signal` is aborted.
 */
export type PushHandler<Input, ResIn> = (
  input: Input,
  sink: ResponseSink<ResIn>,
  context: CallContext,
) => Promise<void> | void;

/** A wrapper that marks a handler as a {@link PushHandler}. Create it with {@link pushStreamHandler}. */
export class Pushed<Input, ResIn> {
  readonly handler: PushHandler<Input, ResIn>;

  constructor(handler: PushHandler<Input, ResIn>) {
    this.handler = handler;
  }
}

/**
 * Marks a streaming handler as one that writes to a sink: `Watch: pushStreamHandler((requests, sink, context) => …)`.
 * The first argument is the request for a server-streaming method, or the {@link RequestStream} for a bidirectional
 * method.
 */
export function pushStreamHandler<Input, ResIn>(handler: PushHandler<Input, ResIn>): Pushed<Input, ResIn> {
  return new Pushed(handler);
}

/**
 * The type of the handler that implements method `M`. A streaming handler must finish soon after `context.signal` is
 * aborted.
 */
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

/** Creates a codec from a generated protobufjs message class. */
function messageCodec<In, Out>(type: MessageClass<In, Out>): Codec<In, Out> {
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
