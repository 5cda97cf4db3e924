/** A request and its answer as handlers see them, whichever version of HTTP they came by: Node's own objects for HTTP/1.1 fit. */
import type { IncomingHttpHeaders } from 'node:http';
import type { Socket } from 'node:net';
import type { Writable } from 'node:stream';

/** Its body comes as an iterable of buffers. */
export interface HttpRequest extends AsyncIterable<unknown> {
  readonly method?: string | undefined;
  /** The path, with the query. */
  readonly url?: string | undefined;
  readonly headers: IncomingHttpHeaders;
  /** The values of each header as they came, not joined. */
  readonly headersDistinct: Readonly<Record<string, string[] | undefined>>;
  readonly socket: Socket;
  /** Whether the body has arrived whole. */
  readonly complete: boolean;
}

/** It emits `finish` when everything was sent, and `close` also when the client has gone. */
export interface HttpResponse extends Writable {
  writeHead(code: number, headers: Readonly<Record<string, string | number | string[]>>): unknown;
  /** Sends the head before there is a body. */
  flushHeaders(): void;
  /** Sends `100 Continue` to a client that waits for it before sending its body. */
  writeContinue(): void;
}

export type HttpHandler = (request: HttpRequest, response: HttpResponse) => void;
