/**
 * Implements the client side of a streaming call, with the responses as an async iterable. Responses are read only as
 * fast as the caller consumes them, so the buffered data is limited by the stream's flow-control window.
 */
import { errorMessageOf } from '@flotilla/base';
import { ErrorCode } from '../http2/protocol.ts';
import { RpcError } from '../rpc/status.ts';
import type { AnswerTaker } from './answer.ts';
import type { CallConnection, CallStream, EncodedHead } from './call-connection.ts';
import { CallEnd, type CallLimits } from './call-limits.ts';
import type { CallChannel, WaitingCall } from './channel.ts';
import { MessageQueue, maxWaitingBytes, waitingCost } from './message-queue.ts';

export interface StreamingRequest extends CallLimits {
  readonly head: EncodedHead;
  /** The request: either one encoded message or a stream of messages. If the stream throws, the call is canceled. */
  readonly messages: Uint8Array | AsyncIterable<unknown>;
  readonly encode: (message: unknown) => Uint8Array;
  readonly decode: (response: Uint8Array) => unknown;
  readonly waitForReady: boolean;
}

/**
 * Makes a streaming call and yields its responses. Ending the iteration early cancels the call.
 * @throws RpcError if the call fails
 */
export async function* callStreaming(channel: CallChannel, request: StreamingRequest): AsyncGenerator<unknown, void> {
  const call = new StreamingCall(channel, request);
  channel.submit(call);
  try {
    yield* call.responses;
  } finally {
    call.cancel();
  }
}

class StreamingCall implements WaitingCall, AnswerTaker {
  readonly maxReceiveBytes: number;
  readonly responses = new MessageQueue(() => this.#credit());
  readonly #channel: CallChannel;
  readonly #request: StreamingRequest;
  readonly #end: CallEnd;
  #stream: CallStream | undefined;
  /** The number of response bytes that were read but not yet returned to the flow-control window. */
  #owedBytes = 0;
  #isOver = false;
  #stopRequests = (): void => undefined;
  #onWritable = (): void => undefined;

  constructor(channel: CallChannel, request: StreamingRequest) {
    this.maxReceiveBytes = channel.options.maxReceiveBytes;
    this.#channel = channel;
    this.#request = request;
    this.#end = new CallEnd(channel.deadlines, request, (status, text) => {
      this.ended(new RpcError(status, text, { wasNeverSent: !this.#stream }));
    });
  }

  get waitForReady(): boolean {
    return this.#request.waitForReady;
  }

  begin(connection: CallConnection): void {
    const { head, messages } = this.#request;
    const stream = connection.startCall(head, this);
    this.#stream = stream;
    if (messages instanceof Uint8Array) return stream.sendLastMessage(messages);
    // If the request iterable throws, cancel the call. The consumer of the responses then gets a CANCELLED error.
    this.#send(stream, messages).catch(() => this.#end.cancel());
  }

  refuse(error: RpcError): void {
    this.ended(error);
  }

  take(message: Buffer, bodyBytes: number): void {
    this.responses.push(this.#request.decode(message), waitingCost(message, bodyBytes));
  }

  taken(bytes: number): void {
    this.#owedBytes += bytes;
    this.#credit();
  }

  ended(error: unknown): void {
    if (this.#isOver) return;
    this.#isOver = true;
    this.#end.forget();
    if (!this.#stream) this.#channel.withdraw(this);
    if (error !== undefined) this.#stream?.reset(ErrorCode.CANCEL);
    this.#stopRequests();
    this.#onWritable();
    this.responses.end(error === undefined || error instanceof Error ? error : new Error(errorMessageOf(error)));
  }

  /** Cancels the call, unless it has already ended. */
  cancel(): void {
    if (!this.#isOver) this.#end.cancel();
  }

  onWritable(): void {
    this.#onWritable();
  }

  /** Sends the request messages, respecting backpressure, until they are exhausted or the call ends. */
  async #send(stream: CallStream, messages: AsyncIterable<unknown>): Promise<void> {
    const iterator = messages[Symbol.asyncIterator]();
    this.#stopRequests = () => void iterator.return?.();
    for (;;) {
      const next = await iterator.next();
      if (this.#isOver) return;
      if (next.done === true) return stream.endRequest();
      stream.sendMessage(this.#request.encode(next.value));
      if (stream.writable) continue;
      await new Promise<void>((resolve) => {
        this.#onWritable = resolve;
      });
    }
  }

  /**
   * Returns the consumed bytes to the flow-control window so that the server can send more, unless too many responses
   * are still unread.
   */
  #credit(): void {
    if (this.#owedBytes === 0 || this.responses.waitingBytes > maxWaitingBytes) return;
    this.#stream?.consumed(this.#owedBytes);
    this.#owedBytes = 0;
  }
}
