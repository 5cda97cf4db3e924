/**
 * Defines the request and response interfaces that HTTP handlers use, independent of the HTTP version. Node's HTTP/1.1
 * objects satisfy these interfaces.
 */
import type { IncomingHttpHeaders } from 'node:http';
import type { Socket } from 'node:net';
import type { Readable, Writable } from 'node:stream';

/** An HTTP request. Read the body by iterating over the request, which yields Buffers. */
export interface HttpRequest extends Readable {
  readonly method?: string | undefined;
  /** The request path, including the query string. */
  readonly url?: string | undefined;
  readonly headers: IncomingHttpHeaders;
  /** The headers with a separate array entry for each value, instead of joined values. */
  readonly headersDistinct: Readonly<Record<string, string[] | undefined>>;
  readonly socket: Socket;
  /** Whether the whole body has arrived. */
  readonly complete: boolean;
}

/**
 * An HTTP response. It emits `finish` when everything has been sent, and `close` after that or when the client
 * disconnects.
 */
export interface HttpResponse extends Writable {
  writeHead(code: number, headers: Readonly<Record<string, string | number | string[]>>): unknown;
  /** Sends the headers immediately, without waiting for the body. */
  flushHeaders(): void;
  /** Sends `100 Continue` to a client that waits for it before sending its body. */
  writeContinue(): void;
}

export type HttpHandler = (request: HttpRequest, response: HttpResponse) => void;
