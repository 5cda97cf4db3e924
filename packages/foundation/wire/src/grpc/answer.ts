/** How a client reads the answer to a call: its messages, and the one status with which it ends. */
import type { Duplex } from 'node:stream';
import { errorMessageOf } from '@flotilla/base';
import type { AnswerReceiver, ClientConnection, OpenRequest } from '../http2/client-connection.ts';
import type { HeaderField } from '../http2/static-table.ts';
import type { Ending } from '../http2/stream.ts';
import { RpcError, StatusCode } from '../rpc/status.ts';
import { statusOfReset, statusOfTrailers, findHeaderValue, withoutStatus } from './answer-status.ts';
import { type Encoding, isEncoding } from './compression.ts';
import { MessageReader, wholeMessage } from './message-reader.ts';

/** The caller's side of a call. */
export interface AnswerTaker {
  /** Largest message accepted. */
  readonly maxReceiveBytes: number;
  readonly maxFieldBytes?: number | undefined;
  /** A message, and the bytes of the body that it came in. What this throws ends the call. */
  take(message: Buffer, bodyBytes: number): void;
  /**
   * Called when this many bytes of the body were read. The server may send as many more once they are credited to the
   * stream.
   */
  taken(bytes: number): void;
  /**
   * The answer is over, or can't be read any further; without an error when its status is OK. It may be called more
   * than once; only the first call counts.
   */
  ended(error: unknown): void;
  /** The server takes requests again. */
  onWritable(): void;
}

/** Begins a call; its messages are to follow on the stream. */
export function openCall(connection: ClientConnection, head: Uint8Array, taker: AnswerTaker): OpenRequest {
  const answer = new Answer(taker, connection.socket);
  const stream = connection.open(head, answer);
  answer.stream = stream;
  return stream;
}

/** The error of a call that its caller cancelled. */
export function cancelledByCaller(): RpcError {
  return new RpcError(StatusCode.CANCELLED, 'call was cancelled');
}

class Answer implements AnswerReceiver {
  stream: OpenRequest | undefined;
  readonly #taker: AnswerTaker;
  readonly #socket: Duplex;
  #httpStatus = '';
  /** From the head of the answer on. */
  #encoding: Encoding | undefined;
  /** Only for messages that do not come in one piece. */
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
    // An informational (1xx) response. The real headers are still to come.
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
 * Connecting to a name with several addresses fails with an error that has no message of its own, only those of each
 * address.
 */
export function textOfLoss(error: Error): string {
  return error instanceof AggregateError ? error.errors.map(errorMessageOf).join(', ') : error.message;
}
