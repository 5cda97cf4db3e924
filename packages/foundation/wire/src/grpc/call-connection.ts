/**
 * Defines the interface between a channel and its gRPC engine: a single connection that carries calls. Reconnecting,
 * deadlines, cancellation and stream backpressure are implemented above this interface, so they behave the same on
 * every engine. This file also contains the built-in engine's implementation. The grpc-js implementation is in
 * `grpc-js/connection.ts`.
 */
import type { Socket } from 'node:net';
import { ClientConnection, type ConnectionUser } from '../http2/client-connection.ts';
import { defaultLimits } from '../http2/limits.ts';
import type { ErrorCode } from '../http2/protocol.ts';
import { type AnswerTaker, openCall } from './answer.ts';
import type { CallHead } from './call-head.ts';

/** The time within which a connection must be established and the server's first SETTINGS frame received. */
export const handshakeTimeoutMs = 20_000;

export interface KeepaliveOptions {
  readonly keepaliveMs: number;
  readonly keepaliveTimeoutMs: number;
}

/** The request headers of a call, both as fields and as a validated HPACK block. */
export interface EncodedHead extends CallHead {
  readonly block: Uint8Array;
}

/** The client's side of a call's stream. */
export interface CallStream {
  /** False while the caller must wait for `onWritable` before it sends more. */
  readonly writable: boolean;
  sendMessage(message: Uint8Array): void;
  sendLastMessage(message: Uint8Array): void;
  endRequest(): void;
  /** Returns flow-control credit for response bytes that were consumed. */
  consumed(bytes: number): void;
  reset(code: typeof ErrorCode.CANCEL): void;
}

/**
 * One connection that carries gRPC calls. It keeps the process alive only while it is connecting or has an active call.
 */
export interface CallConnection {
  /** Whether the server's limit on concurrent streams allows another call. */
  readonly hasCapacity: boolean;
  startCall(head: EncodedHead, taker: AnswerTaker): CallStream;
  /** Closes the connection once its calls have finished. */
  closeWhenIdle(): void;
  /** Drops the connection. Its calls fail with UNAVAILABLE. */
  destroy(reason: Error): void;
}

export class BuiltinConnection implements CallConnection {
  readonly #socket: Socket;
  readonly #http2: ClientConnection;
  #isReferenced = true;

  constructor(socket: Socket, keepalive: KeepaliveOptions, user: ConnectionUser) {
    this.#socket = socket;
    this.#http2 = new ClientConnection({
      socket,
      limits: { ...defaultLimits, ...keepalive, handshakeTimeoutMs },
      user: {
        onReady: () => {
          user.onReady();
          this.#unrefIfIdle();
        },
        onCapacity: () => {
          user.onCapacity();
          this.#unrefIfIdle();
        },
        onLeaving: (reason) => user.onLeaving(reason),
      },
    });
  }

  get hasCapacity(): boolean {
    return this.#http2.hasCapacity;
  }

  startCall({ block }: EncodedHead, taker: AnswerTaker): CallStream {
    if (!this.#isReferenced) this.#socket.ref();
    this.#isReferenced = true;
    return openCall(this.#http2, block, taker);
  }

  closeWhenIdle(): void {
    this.#http2.closeWhenIdle();
  }

  destroy(reason: Error): void {
    this.#socket.destroy(reason);
  }

  #unrefIfIdle(): void {
    if (!this.#isReferenced || !this.#http2.isIdle) return;
    this.#isReferenced = false;
    this.#socket.unref();
  }
}
