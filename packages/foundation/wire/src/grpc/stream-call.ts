/**
 * Implements the server side of a call with streaming responses. The handler runs in push style, and this object is the
 * sink to which it writes the responses.
 */
import { messagePrefixBytes } from '../http2/protocol.ts';
import { runSize } from '../http2/message-run.ts';
import type { Http2Stream, StreamReceiver } from '../http2/stream.ts';
import { runPushed } from '../rpc/push-form.ts';
import { Encoded, type EncodedRun, type Paced, type ResponseSink } from '../rpc/service.ts';
import { RpcError, StatusCode, cancelledError } from '../rpc/status.ts';
import { failureBlock, okAlone, okTrailers, responseHead } from './answers.ts';
import type { ServerCallContext } from './call-context.ts';
import type { Expiring } from './deadlines.ts';
import { type CallHost, deadlineExceeded, decodeRequest, readTooSlowly } from './host.ts';
import { MessageReader } from './message-reader.ts';
import type { MountedMethod } from './methods.ts';
import { MessageQueue, maxWaitingBytes, waitingCost } from './message-queue.ts';
import type { Route } from './route.ts';

export type MountedStream = MountedMethod & { readonly kind: 'serverStream' | 'bidi' };

/**
 * The error that is shared by all calls that a client cancels. Creating a new error with a stack trace each time would
 * cost about a quarter as much as a whole short call.
 */
const cancelledByClient = cancelledError();

export class StreamCall implements StreamReceiver, ResponseSink<unknown>, Expiring {
  readonly deadlineAt: number;
  readonly #host: CallHost;
  readonly #stream: Http2Stream;
  readonly #mounted: MountedStream;
  readonly #context: ServerCallContext;
  readonly #reader: MessageReader;
  /**
   * The queue of received requests for a bidirectional call. It is undefined for a server-streaming call, which has
   * only one request.
   */
  readonly #requests: MessageQueue | undefined;
  #uncreditedBytes = 0;
  #running = false;
  /** The value that `observer.started` returned, which is passed back to `observer.ended`. */
  #started: number | undefined;
  /** The single request of a server-streaming call. It is kept until the request stream ends and the handler starts. */
  #request: Buffer | undefined;
  #ended = false;
  /**
   * The error that ended the call before its handler finished, for example because the client disconnected or the
   * deadline passed.
   */
  #cutBy: RpcError | undefined;
  #capacityWaiters: (() => void)[] = [];

  constructor(
    host: CallHost,
    call: {
      readonly stream: Http2Stream;
      readonly route: Route;
      readonly mounted: MountedStream;
      readonly context: ServerCallContext;
    },
  ) {
    const { stream, route, mounted, context } = call;
    this.#host = host;
    this.#stream = stream;
    this.#mounted = mounted;
    this.#context = context;
    this.deadlineAt = route.timeoutMs === Infinity ? Infinity : performance.now() + route.timeoutMs;
    if (this.deadlineAt !== Infinity) host.deadlines.add(this);
    this.#reader = new MessageReader({
      encoding: route.encoding,
      maxBytes: host.maxReceiveBytes,
      socket: stream.connection.socket,
      deliver: (message, bodyBytes) => this.#deliver(message, bodyBytes),
    });
    this.#requests = mounted.kind === 'bidi' ? new MessageQueue((bytes) => this.#consumed(bytes)) : undefined;
  }

  get takesStream(): boolean {
    return this.#requests !== undefined;
  }

  /**
   * Starts the handler of a bidirectional call. For a server-streaming call it does nothing, because that handler
   * starts once the request has arrived.
   */
  begin(): void {
    if (this.#requests) this.#run(this.#requests);
  }

  onData(bytes: Buffer, start: number, end: number): void {
    if (this.#ended) return;
    this.#uncreditedBytes += end - start;
    try {
      this.#reader.read(bytes, start, end);
    } catch (error) {
      return this.#breakOff(error);
    }
    this.#credit();
  }

  onEnd(): void {
    if (this.#reader.within) return this.#breakOff(incomplete());
    if (this.#requests) return this.#requests.end();
    if (!this.#request) return this.#breakOff(incomplete());
    this.#stream.released(this.#stream.heldBytes);
    try {
      this.#context.requestBytes = this.#request;
      this.#run(decodeRequest(this.#mounted, this.#request));
    } catch (error) {
      this.#breakOff(error);
    }
  }

  onClosed(): void {
    this.#cut(cancelledByClient);
  }

  onWritable(): void {
    const waiters = this.#capacityWaiters;
    this.#capacityWaiters = [];
    for (const resolve of waiters) resolve();
  }

  onEvicted(): void {
    this.#breakOff(readTooSlowly());
  }

  expire(): void {
    this.#breakOff(deadlineExceeded());
  }

  write(response: unknown): boolean {
    const stream = this.#stream;
    if (this.#ended || !stream.open) return true;
    let encoded: Encoded;
    try {
      encoded = response instanceof Encoded ? response : new Encoded(this.#mounted.method.response.encode(response));
    } catch (error) {
      this.end(error instanceof Error ? error : undefined);
      return true;
    }
    const { parts, length } = encoded;
    this.#beginResponse(length);
    if (parts.length === 1) stream.sendMessage(encoded.bytes);
    else stream.sendParts(parts, length);
    return stream.writable;
  }

  writePaced(response: Paced): Promise<void> {
    const stream = this.#stream;
    const isOpen = (): boolean => !this.#ended && !this.#cutBy && stream.open;
    if (isOpen()) {
      this.#beginResponse(response.length);
      stream.beginMessage(response.length);
    }
    const write = (piece: Uint8Array): boolean => {
      if (isOpen()) stream.sendBody([piece]);
      return !isOpen() || stream.writable;
    };
    return response.send({ write, drained: () => this.drained() });
  }

  #beginResponse(length: number): void {
    if (!this.#stream.headersSent) this.#stream.sendHeaders(responseHead);
    this.#host.onSent?.(length);
    this.#mounted.observer?.sent(1);
  }

  writeRun(run: EncodedRun): boolean {
    const stream = this.#stream;
    if (this.#ended || !stream.open) return true;
    if (!stream.headersSent) stream.sendHeaders(responseHead);
    this.#host.onSent?.(runSize(run).bytes - run.middles.length * messagePrefixBytes);
    this.#mounted.observer?.sent(run.middles.length);
    stream.sendRun(run);
    return stream.writable;
  }

  drained(): Promise<void> {
    if (this.#ended || !this.#stream.open || this.#stream.writable) return Promise.resolve();
    return new Promise((resolve) => {
      this.#capacityWaiters.push(resolve);
    });
  }

  end(error?: Error): void {
    if (this.#ended) return;
    this.#ended = true;
    // If the call was already canceled or timed out, use that status. A later error from the handler is then not
    // reported as a bug.
    const status = this.#cutBy ?? (error && this.#host.statusOf(this.#mounted, error));
    if (this.#running) this.#mounted.observer?.ended(status?.status ?? StatusCode.OK, this.#started);
    this.#answer(status);
    this.#requests?.abandon();
    this.onWritable();
  }

  #run(input: unknown): void {
    this.#running = true;
    this.#started = this.#mounted.observer?.started(this.#context);
    runPushed(this.#mounted.handler, { input, sink: this, context: this.#context });
  }

  #deliver(message: Buffer, bodyBytes: number): void {
    this.#host.onReceived?.(message.length);
    const bytes = waitingCost(message, bodyBytes);
    this.#stream.hold(bytes - bodyBytes);
    if (this.#requests) {
      this.#mounted.observer?.received();
      this.#requests.push(decodeRequest(this.#mounted, message), bytes);
      return;
    }
    if (this.#request)
      throw new RpcError(StatusCode.INTERNAL, 'grpc: more than one request for a server-streaming call');
    this.#request = message;
  }

  #consumed(bytes: number): void {
    this.#stream.released(bytes);
    this.#credit();
  }

  /**
   * Returns the received bytes to the flow-control window so that the client can send more, unless too many requests
   * are still unread.
   */
  #credit(): void {
    if (this.#uncreditedBytes === 0 || (this.#requests && this.#requests.waitingBytes > maxWaitingBytes)) return;
    this.#stream.credit(this.#uncreditedBytes);
    this.#uncreditedBytes = 0;
  }

  /** Fails the call without waiting for the handler, because the request could not be read or the deadline passed. */
  #breakOff(error: unknown): void {
    const status = this.#host.statusOf(this.#mounted, error);
    this.#answer(status);
    this.#cut(status);
  }

  /** Notifies the handler that the call has ended, by aborting its signal and ending its request stream. */
  #cut(status: RpcError): void {
    this.#cutBy ??= status;
    this.#forgetDeadline();
    this.#context.abort();
    this.#requests?.end();
    this.onWritable();
  }

  #answer(error: RpcError | undefined): void {
    this.#forgetDeadline();
    const stream = this.#stream;
    if (!stream.open) return;
    const alone = !stream.headersSent;
    if (error) stream.sendTrailers(failureBlock(error, { alone }));
    else stream.sendTrailers(alone ? okAlone : okTrailers);
  }

  #forgetDeadline(): void {
    if (this.deadlineAt !== Infinity) this.#host.deadlines.delete(this);
  }
}

function incomplete(): RpcError {
  return new RpcError(StatusCode.INTERNAL, 'grpc: the request stream ended in the middle of a message');
}
