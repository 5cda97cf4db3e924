/**
 * Defines an Exchange: one call to the JSON gateway, over HTTP or a WebSocket. It consists of the request, a Reply for
 * writing the response, and a signal that aborts when the client disconnects.
 */
import type { IncomingMessage, OutgoingHttpHeaders, ServerResponse } from 'node:http';
import type { CallContext } from '@flotilla/wire';

export interface Exchange {
  /** The path and query string of the request. */
  readonly url: string;
  readonly method: string;
  /** `address:port` of the client. */
  readonly peer: string;
  /** Aborted when the client disconnects or the response is complete. */
  readonly signal: AbortSignal;
  /** The request body, in chunks of any size. */
  readonly body: AsyncIterable<string>;
  readonly reply: Reply;
  header(name: string): string | undefined;
}

export interface Reply {
  /** True once the response has started, after which its status can no longer change. */
  readonly begun: boolean;
  /** Starts the response. The HTTP status is ignored on a WebSocket. */
  begin(status: number): void;
  /** Writes one JSON value of a stream. If it returns false, wait for {@link drained}. */
  line(text: string): boolean;
  /** Like {@link line}, for a part of a JSON value. The last part goes to `line` or `end`. */
  part(text: string): boolean;
  /** The number of bytes that were written but have not left yet. */
  readonly bufferedBytes: number;
  /** Resolves when the write buffer has room again, or the client has disconnected. */
  drained(): Promise<void>;
  /** Ends the response, after writing `text` if it is given. */
  end(text?: string): void;
  /** Responds with an error and closes the connection without reading the rest of the request. */
  reject(status: number, text: string): void;
  /** Aborts a response that has already started. */
  destroy(): void;
}

const headers: OutgoingHttpHeaders = {
  'content-type': 'application/json',
  'grpc-metadata-content-type': 'application/grpc',
};

export class HttpExchange implements Exchange {
  readonly signal: AbortSignal;
  readonly reply: Reply;
  readonly #request: IncomingMessage;

  constructor(request: IncomingMessage, response: ServerResponse) {
    this.#request = request;
    this.reply = new HttpReply(response);
    const ended = new AbortController();
    if (response.destroyed) ended.abort();
    else response.once('close', () => ended.abort());
    this.signal = ended.signal;
  }

  get url(): string {
    return this.#request.url ?? '';
  }

  get method(): string {
    return this.#request.method ?? '';
  }

  get peer(): string {
    const { remoteAddress = '', remotePort = 0 } = this.#request.socket;
    return `${remoteAddress}:${remotePort}`;
  }

  get body(): AsyncIterable<string> {
    return this.#request.setEncoding('utf8');
  }

  header(name: string): string | undefined {
    const value = this.#request.headers[name];
    return Array.isArray(value) ? value[0] : value;
  }
}

class HttpReply implements Reply {
  readonly #response: ServerResponse;

  constructor(response: ServerResponse) {
    this.#response = response;
  }

  get begun(): boolean {
    return this.#response.headersSent || this.#response.destroyed;
  }

  begin(status: number): void {
    this.#response.writeHead(status, headers);
  }

  line(text: string): boolean {
    return this.#response.write(`${text}\n`);
  }

  part(text: string): boolean {
    return this.#response.write(text);
  }

  get bufferedBytes(): number {
    return this.#response.writableLength;
  }

  drained(): Promise<void> {
    const response = this.#response;
    if (!response.writableNeedDrain || response.destroyed) return Promise.resolve();
    return new Promise((resolve) => {
      const done = (): void => {
        response.off('drain', done);
        response.off('close', done);
        resolve();
      };
      response.on('drain', done);
      response.on('close', done);
    });
  }

  end(text?: string): void {
    this.#response.end(text);
  }

  reject(status: number, text: string): void {
    // Close the connection, because the unread rest of the request body prevents its reuse.
    this.#response.writeHead(status, { ...headers, connection: 'close' }).end(text);
  }

  destroy(): void {
    this.#response.destroy();
  }
}

const noBytes = new Uint8Array(0);
const metadataPrefix = 'grpc-metadata-';

/**
 * The CallContext that gRPC handlers receive for a gateway call. Metadata comes from the `Grpc-Metadata-NAME` headers,
 * and the auth token also from `Authorization`.
 */
export class GatewayContext implements CallContext {
  readonly requestBytes: Uint8Array;
  readonly signal: AbortSignal;
  /** Always undefined, because a client certificate does not authenticate a gateway call, as in etcd. */
  readonly clientCertificate = undefined;
  readonly #exchange: Exchange;

  constructor(exchange: Exchange, requestBytes: Uint8Array = noBytes) {
    this.#exchange = exchange;
    this.requestBytes = requestBytes;
    this.signal = exchange.signal;
  }

  get peer(): string {
    return this.#exchange.peer;
  }

  metadata(key: string): string | undefined {
    const header = this.#exchange.header(metadataPrefix + key);
    if (header !== undefined) return header;
    return key === 'token' ? this.#exchange.header('authorization')?.replace(/^Bearer /, '') : undefined;
  }
}
