/**
 * Requests and responses as handlers see them, for any HTTP version. Node's own HTTP/1.1 objects satisfy these
 * interfaces.
 */
import type { IncomingHttpHeaders } from 'node:http';
import type { Socket } from 'node:net';
import type { Readable, Writable } from 'node:stream';

/** The body is an async iterable of buffers. */
export interface HttpRequest extends Readable {
  readonly method?: string | undefined;
  /** The path, with the query. */
  readonly url?: string | undefined;
  readonly headers: IncomingHttpHeaders;
  /** The values of each header as they came, not joined. */
  readonly headersDistinct: Readonly<Record<string, string[] | undefined>>;
  readonly socket: Socket;
  /** Whether the whole body has arrived. */
  readonly complete: boolean;
}

/** Emits `finish` when everything was sent, and `close` also when the client disconnects. */
export interface HttpResponse extends Writable {
  writeHead(code: number, headers: Readonly<Record<string, string | number | string[]>>): unknown;
  /** Sends the headers before the body. */
  flushHeaders(): void;
  /** Sends `100 Continue` to a client that waits for it before sending its body. */
  writeContinue(): void;
}

export type HttpHandler = (request: HttpRequest, response: HttpResponse) => void;
