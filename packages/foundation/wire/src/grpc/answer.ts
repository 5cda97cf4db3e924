/** Reads the response to a gRPC call on the client: the response messages, followed by exactly one final status. */
import type { Duplex } from 'node:stream';
import { errorMessageOf } from '@flotilla/base';
import type { AnswerReceiver, ClientConnection, OpenRequest } from '../http2/client-connection.ts';
import type { HeaderField } from '../http2/static-table.ts';
import type { Ending } from '../http2/stream.ts';
import { RpcError, StatusCode } from '../rpc/status.ts';
import { statusOfReset, statusOfTrailers, findHeaderValue, withoutStatus } from './answer-status.ts';
import { type Encoding, isEncoding } from './compression.ts';
import { MessageReader, wholeMessage } from './message-reader.ts';

/** The callbacks through which the client side of a call receives the response. */
export interface AnswerTaker {
  /** The maximum size of a response message, in bytes. */
  readonly maxReceiveBytes: number;
  readonly maxFieldBytes?: number | undefined;
  /**
   * Receives one response message. `bodyBytes` is its size on the wire. If this method throws, the call ends with that
   * error.
   */
  take(message: Buffer, bodyBytes: number): void;
  /**
   * Called after `bytes` bytes of the response body were read. The server can send that many more once they are
   * returned to the stream's flow-control window.
   */
  taken(bytes: number): void;
  /**
   * Called when the response has ended or cannot be read any further. `error` is undefined if the status is OK. It may
   * be called more than once, and only the first call is relevant.
   */
  ended(error: unknown): void;
  /** Called when backpressure has eased and more request messages can be sent. */
  onWritable(): void;
}

/** Starts a call by sending its request headers. The caller then sends the request messages on the returned stream. */
export function openCall(connection: ClientConnection, head: Uint8Array, taker: AnswerTaker): OpenRequest {
  const answer = new Answer(taker, connection.socket);
  const stream = connection.open(head, answer);
  answer.stream = stream;
  return stream;
}

/** Returns the CANCELLED error for a call that the caller canceled. */
export function cancelledByCaller(): RpcError {
  return new RpcError(StatusCode.CANCELLED, 'call was cancelled');
}

class Answer implements AnswerReceiver {
  stream: OpenRequest | undefined;
  readonly #taker: AnswerTaker;
  readonly #socket: Duplex;
  #httpStatus = '';
  /** The response's `grpc-encoding`. It is undefined until the response headers have arrived. */
  #encoding: Encoding | undefined;
  /** Reassembles messages. It is created only when a data chunk is not exactly one whole message. */
  #reader: MessageReader | undefined;

  constructor(taker: AnswerTaker, socket: Duplex) {
    this.#socket = socket;
    this.#taker = taker;
  }

  onHeaders(fields: readonly HeaderField[], { ends }: { readonly ends: boolean }): void {
    const taker = this.#taker;
    if (this.#encoding) {
      if (!ends) return taker.ended(new RpcError(StatusCode.INTERNAL, 'grpc: received trailers without END_STREAM'));
      return this.#endWith(fields);
    }
    const status = findHeaderValue(fields, ':status') ?? '';
    // Ignore an informational (1xx) response, because the final response headers follow later.
    if (status.startsWith('1') && !ends) return;
    this.#httpStatus = status;
    if (ends) return taker.ended(statusOfTrailers(fields, status));
    if (status !== '200') return taker.ended(withoutStatus(status));
    const encoding = findHeaderValue(fields, 'grpc-encoding') ?? 'identity';
    if (isEncoding(encoding)) {
      this.#encoding = encoding;
      return;
    }
    const text = `grpc: Decompressor is not installed for grpc-encoding ${JSON.stringify(encoding)}`;
    taker.ended(new RpcError(StatusCode.UNIMPLEMENTED, text));
  }

  onData(bytes: Buffer, start: number, end: number): void {
    const taker = this.#taker;
    if (!this.#encoding)
      return taker.ended(new RpcError(StatusCode.INTERNAL, 'grpc: received data before the response headers'));
    try {
      const whole = this.#reader ? undefined : wholeMessage(bytes, start, end, taker.maxReceiveBytes);
      if (whole) taker.take(whole, end - start);
      else this.#readPiece(this.#encoding, bytes, start, end);
    } catch (error) {
      return taker.ended(error);
    }
    taker.taken(end - start);
  }

  onEnd(): void {
    this.#taker.ended(withoutStatus(this.#httpStatus));
  }

  onClosed(): void {
    const ending = this.stream?.ending;
    this.#taker.ended(ending ? errorOf(ending) : cancelledByCaller());
  }

  onWritable(): void {
    this.#taker.onWritable();
  }

  #readPiece(encoding: Encoding, bytes: Buffer, start: number, end: number): void {
    const taker = this.#taker;
    this.#reader ??= new MessageReader({
      encoding,
      maxBytes: taker.maxReceiveBytes,
      maxFieldBytes: taker.maxFieldBytes,
      socket: this.#socket,
      deliver: (message, bodyBytes) => taker.take(message, bodyBytes),
    });
    this.#reader.read(bytes, start, end);
  }

  #endWith(trailers: readonly HeaderField[]): void {
    const status = statusOfTrailers(trailers, this.#httpStatus);
    const isCut = !status && this.#reader?.within === true;
    this.#taker.ended(
      isCut ? new RpcError(StatusCode.INTERNAL, 'grpc: the response ended in the middle of a message') : status,
    );
  }
}

function errorOf(ending: Ending): RpcError {
  switch (ending.kind) {
    case 'refused':
      return new RpcError(StatusCode.UNAVAILABLE, `the server refused the stream: ${ending.reason}`, {
        wasNeverSent: true,
      });
    case 'reset':
      return statusOfReset(ending.code);
    case 'lost':
      return new RpcError(StatusCode.UNAVAILABLE, textOfLoss(ending.error), { cause: ending.error });
    case 'broken':
      return new RpcError(StatusCode.INTERNAL, ending.error.message, { cause: ending.error });
  }
}

/**
 * Returns the message of a connection error. Connecting to a host with several addresses fails with an AggregateError
 * that has an empty message, so the messages for the individual addresses are joined instead.
 */
export function textOfLoss(error: Error): string {
  return error instanceof AggregateError ? error.errors.map(errorMessageOf).join(', ') : error.message;
}
