/**
 * A call with a stream of responses, at its client, for callers that iterate. Responses are read only as fast as they are taken:
 * what waits is bounded by the window of the stream.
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
  /** The only message, or several in order; when they fail, the call is over. */
  readonly messages: Uint8Array | AsyncIterable<unknown>;
  readonly encode: (message: unknown) => Uint8Array;
  readonly decode: (response: Uint8Array) => unknown;
  readonly waitForReady: boolean;
}

/** The responses. Leaving the loop early cancels the call. @throws RpcError. */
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
  /** Bytes that were read but not yet credited to the server's window. */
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
    // The consumer of a call whose requests fail sees the call cancelled.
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

  /** The caller no longer wants the answer. */
  cancel(): void {
    if (!this.#isOver) this.#end.cancel();
  }

  onWritable(): void {
    this.#onWritable();
  }

  /** Writes requests as the server takes them, until the call is over. */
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

  /** Lets the server send more, unless too much waits. */
  #credit(): void {
    if (this.#owedBytes === 0 || this.responses.waitingBytes > maxWaitingBytes) return;
    this.#stream?.consumed(this.#owedBytes);
    this.#owedBytes = 0;
  }
}
