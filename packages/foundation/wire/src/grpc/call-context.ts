/**
 * Implements the `CallContext` that the built-in gRPC server passes to handlers. Each property is computed on first
 * use, because most handlers need few of them.
 */
import { Socket } from 'node:net';
import type { Duplex } from 'node:stream';
import { type ClientCertificate, isTlsSocket, shownCertificate } from '../sockets/tls-socket.ts';
import { ErrorCode } from '../http2/protocol.ts';
import type { Http2Stream } from '../http2/stream.ts';
import type { CallContext } from '../rpc/service.ts';
import { type Route, readMetadataValue } from './route.ts';

const noBytes = new Uint8Array(0);
/**
 * The abort reason that all calls share. Creating a new error with a stack trace for each call would cost more than the
 * rest of the call.
 */
const callOver = new DOMException('This operation was aborted', 'AbortError');

export class ServerCallContext implements CallContext {
  requestBytes: Uint8Array = noBytes;
  readonly #stream: Http2Stream;
  readonly #route: Route;
  #controller: AbortController | undefined;
  #aborted = false;

  constructor(stream: Http2Stream, route: Route) {
    this.#stream = stream;
    this.#route = route;
  }

  get signal(): AbortSignal {
    if (!this.#controller) {
      this.#controller = new AbortController();
      if (this.#aborted) this.#controller.abort(callOver);
    }
    return this.#controller.signal;
  }

  get aborted(): boolean {
    return this.#aborted;
  }

  get peer(): string {
    const { socket } = this.#stream.connection;
    return socket instanceof Socket ? `${socket.remoteAddress}:${socket.remotePort}` : '';
  }

  get clientCertificate(): ClientCertificate | undefined {
    return certificateOf(this.#stream.connection.socket);
  }

  metadata(key: string): string | undefined {
    return readMetadataValue(this.#route, key);
  }

  disconnect(): void {
    if (!this.#stream.open) return;
    this.#stream.reset(ErrorCode.ENHANCE_YOUR_CALM);
    this.#stream.receiver?.onClosed();
  }

  abort(): void {
    this.#aborted = true;
    this.#controller?.abort(callOver);
  }
}

function certificateOf(socket: Duplex): ClientCertificate | undefined {
  return isTlsSocket(socket) && socket.authorized ? shownCertificate(socket) : undefined;
}
