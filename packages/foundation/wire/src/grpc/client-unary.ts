/** Implements the client side of a unary call, which has one request and one response. */
import { ErrorCode } from '../http2/protocol.ts';
import { RpcError, StatusCode } from '../rpc/status.ts';
import type { AnswerTaker } from './answer.ts';
import type { CallConnection, CallStream, EncodedHead } from './call-connection.ts';
import { CallEnd, type CallLimits } from './call-limits.ts';
import type { CallChannel, WaitingCall } from './channel.ts';

export interface UnaryRequest extends CallLimits {
  readonly head: EncodedHead;
  readonly message: Uint8Array;
  readonly decode: (response: Uint8Array) => unknown;
  readonly waitForReady: boolean;
}

/** Makes a unary call and resolves to the decoded response. Rejects with an RpcError if the call fails. */
export function callUnary(channel: CallChannel, request: UnaryRequest): Promise<unknown> {
  return new Promise((resolve, reject) => {
    channel.submit(new UnaryCall(channel, request, { resolve, reject }));
  });
}

interface Caller {
  resolve(response: unknown): void;
  reject(error: unknown): void;
}

class UnaryCall implements WaitingCall, AnswerTaker {
  readonly maxReceiveBytes: number;
  readonly maxFieldBytes: number | undefined;
  readonly #channel: CallChannel;
  readonly #request: UnaryRequest;
  readonly #caller: Caller;
  readonly #end: CallEnd;
  #stream: CallStream | undefined;
  #response: unknown;
  #isOver = false;

  constructor(channel: CallChannel, request: UnaryRequest, caller: Caller) {
    this.maxReceiveBytes = channel.options.maxReceiveBytes;
    this.maxFieldBytes = channel.options.maxFieldBytes;
    this.#channel = channel;
    this.#request = request;
    this.#caller = caller;
    this.#end = new CallEnd(channel.deadlines, request, (status, text) => {
      this.ended(new RpcError(status, text, { wasNeverSent: !this.#stream }));
    });
  }

  get waitForReady(): boolean {
    return this.#request.waitForReady;
  }

  begin(connection: CallConnection): void {
    const { head, message } = this.#request;
    this.#stream = connection.startCall(head, this);
    this.#stream.sendLastMessage(message);
  }

  refuse(error: RpcError): void {
    this.ended(error);
  }

  take(message: Buffer): void {
    if (this.#response !== undefined)
      throw new RpcError(StatusCode.INTERNAL, 'grpc: more than one response for a unary call');
    this.#response = this.#request.decode(message);
  }

  taken(bytes: number): void {
    this.#stream?.consumed(bytes);
  }

  ended(error: unknown): void {
    if (this.#isOver) return;
    this.#isOver = true;
    this.#end.forget();
    if (!this.#stream) this.#channel.withdraw(this);
    if (error !== undefined) {
      this.#stream?.reset(ErrorCode.CANCEL);
      return this.#caller.reject(error);
    }
    if (this.#response !== undefined) this.#caller.resolve(this.#response);
    else this.#caller.reject(new RpcError(StatusCode.INTERNAL, 'grpc: no response message for a unary call'));
  }

  onWritable(): void {}
}
