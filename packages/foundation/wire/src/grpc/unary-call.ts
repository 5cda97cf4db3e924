/**
 * Implements the server side of a unary call. For performance, it allocates no promises or closures unless the handler
 * returns a promise.
 */
import type { Http2Stream, StreamReceiver } from '../http2/stream.ts';
import { Encoded, Paced } from '../rpc/service.ts';
import { RpcError, StatusCode, cancelledError } from '../rpc/status.ts';
import { failureBlock, okTrailers, responseHead } from './answers.ts';
import type { ServerCallContext } from './call-context.ts';
import type { Expiring } from './deadlines.ts';
import { type CallHost, deadlineExceeded, decodeRequest, readTooSlowly } from './host.ts';
import { MessageReader, wholeMessage } from './message-reader.ts';
import type { MountedMethod } from './methods.ts';
import type { Route } from './route.ts';

export type MountedUnary = MountedMethod & { readonly kind: 'unary' };

/** The maximum size of a multi-part response that is copied into one buffer before it is sent. */
const gatheredBytes = 64 * 1024;

export class UnaryCall implements StreamReceiver, Expiring {
  readonly deadlineAt: number;
  readonly #host: CallHost;
  readonly #stream: Http2Stream;
  readonly #route: Route;
  readonly #mounted: MountedUnary;
  readonly #context: ServerCallContext;
  #message: Buffer | undefined;
  /** The value that `observer.started` returned, which is passed back to `observer.ended`. */
  #started: number | undefined;
  /** Reassembles the request. It is created only if the request does not arrive as one uncompressed chunk. */
  #reader: MessageReader | undefined;
  /** Resumes a paced response. */
  #resume: (() => void) | undefined;

  constructor(
    host: CallHost,
    call: {
      readonly stream: Http2Stream;
      readonly route: Route;
      readonly mounted: MountedUnary;
      readonly context: ServerCallContext;
    },
  ) {
    const { stream, route, mounted, context } = call;
    this.#host = host;
    this.#stream = stream;
    this.#route = route;
    this.#mounted = mounted;
    this.#context = context;
    this.deadlineAt = route.timeoutMs === Infinity ? Infinity : performance.now() + route.timeoutMs;
    if (this.deadlineAt !== Infinity) host.deadlines.add(this);
  }

  onData(bytes: Buffer, start: number, end: number): void {
    if (!this.#message && !this.#reader) {
      this.#message = wholeMessage(bytes, start, end, this.#host.maxReceiveBytes);
      if (this.#message) return;
    }
    this.#readPiece(bytes, start, end);
  }

  onEnd(): void {
    if (!this.#message || this.#reader?.within === true) {
      return this.#fail(new RpcError(StatusCode.INTERNAL, 'grpc: the request is not exactly one complete message'));
    }
    this.#run(this.#message);
  }

  onClosed(): void {
    this.#forgetDeadline();
    this.#context.abort();
    this.#resume?.();
  }

  onWritable(): void {
    this.#resume?.();
  }

  onEvicted(): void {
    this.#fail(readTooSlowly());
    this.#context.abort();
  }

  expire(): void {
    this.#fail(deadlineExceeded());
    this.#context.abort();
  }

  #readPiece(bytes: Buffer, start: number, end: number): void {
    const { maxReceiveBytes } = this.#host;
    this.#reader ??= new MessageReader({
      encoding: this.#route.encoding,
      maxBytes: maxReceiveBytes,
      socket: this.#stream.connection.socket,
      deliver: (message, bodyBytes) => {
        if (this.#message) throw new RpcError(StatusCode.INTERNAL, 'grpc: more than one request for a unary call');
        this.#message = message;
        this.#stream.hold(Math.max(0, message.length - bodyBytes));
      },
    });
    try {
      this.#reader.read(bytes, start, end);
      this.#stream.credit(end - start);
    } catch (error) {
      this.#fail(this.#host.statusOf(this.#mounted, error));
    }
  }

  #run(message: Buffer): void {
    const { handler, observer } = this.#mounted;
    const context = this.#context;
    context.requestBytes = message;
    this.#stream.released(this.#stream.heldBytes);
    this.#host.onReceived?.(message.length);
    const refusal = this.#mounted.refusal?.();
    if (refusal) {
      observer?.ended(refusal.status, observer.started(context));
      return this.#fail(refusal);
    }
    let request: unknown;
    try {
      request = decodeRequest(this.#mounted, message);
    } catch (error) {
      return this.#fail(this.#host.statusOf(this.#mounted, error));
    }
    this.#started = observer?.started(context);
    try {
      const response = handler(request, context);
      if (!(response instanceof Promise)) return this.#respond(response);
      response.then(
        (later) => this.#respond(later),
        (error: unknown) => this.#refuse(error),
      );
    } catch (error) {
      this.#refuse(error);
    }
  }

  #respond(response: unknown): void {
    if (response instanceof Paced) return this.#pace(response);
    let encoded: Encoded;
    try {
      encoded = response instanceof Encoded ? response : new Encoded(this.#mounted.method.response.encode(response));
    } catch (error) {
      return this.#refuse(error);
    }
    this.#mounted.observer?.ended(StatusCode.OK, this.#started);
    this.#forgetDeadline();
    if (!this.#stream.open) return;
    this.#send(encoded);
  }

  #pace(response: Paced): void {
    const stream = this.#stream;
    stream.sendHeaders(responseHead);
    stream.beginMessage(response.length);
    const write = (piece: Uint8Array): boolean => {
      this.#host.onSent?.(piece.length);
      stream.sendBody([piece]);
      return !stream.open || stream.writable;
    };
    const drained = (): Promise<void> => new Promise((resolve) => (this.#resume = resolve));
    response.send({ write, drained }).then(
      () => {
        this.#mounted.observer?.ended(StatusCode.OK, this.#started);
        this.#forgetDeadline();
        stream.sendTrailers(okTrailers);
      },
      (error: unknown) => this.#refuse(error),
    );
  }

  /**
   * Sends the response. A large response that consists of several parts is sent without copying the parts into one
   * buffer.
   */
  #send(encoded: Encoded): void {
    const stream = this.#stream;
    const { parts, length: size } = encoded;
    this.#host.onSent?.(size);
    if (parts.length === 1 || size <= gatheredBytes) {
      return stream.sendAnswer(responseHead, encoded.bytes, okTrailers);
    }
    stream.sendHeaders(responseHead);
    stream.sendParts(parts, size);
    stream.sendTrailers(okTrailers);
  }

  /** Fails the call with the error that the handler threw. */
  #refuse(thrown: unknown): void {
    const error = this.#context.aborted ? cancelledError(thrown) : this.#host.statusOf(this.#mounted, thrown);
    this.#mounted.observer?.ended(error.status, this.#started);
    this.#fail(error);
  }

  #fail(error: RpcError): void {
    this.#forgetDeadline();
    if (this.#stream.open) this.#stream.sendTrailers(failureBlock(error, { alone: !this.#stream.headersSent }));
  }

  #forgetDeadline(): void {
    if (this.deadlineAt !== Infinity) this.#host.deadlines.delete(this);
  }
}
