/**
 * Exposes a plain HTTP/2 request as a readable stream of its body. Flow control pauses the client while the data is not
 * being read.
 */
import type { IncomingHttpHeaders } from 'node:http';
import type { Socket } from 'node:net';
import { Readable } from 'node:stream';
import { ByteCollector } from '@flotilla/base';
import type { RequestHead } from '../http2/request-head.ts';
import type { Http2Stream } from '../http2/stream.ts';
import type { HttpRequest } from '../rpc/http-exchange.ts';

/** The parsed headers of a plain HTTP request. Requests with identical header blocks can share one such object. */
export interface HttpHead {
  readonly method: string;
  readonly url: string;
  readonly headers: IncomingHttpHeaders;
  readonly fields: RequestHead['fields'];
}

/**
 * Converts HTTP/2 request headers to the form that Node's HTTP/1.1 server uses, including joining the values of
 * repeated headers.
 */
export function readHttpHead({ method, path, authority, fields }: RequestHead): HttpHead {
  const headers: Record<string, string> = { host: authority };
  for (const { name, value } of fields) {
    const known = name === 'host' ? undefined : headers[name];
    headers[name] = known === undefined ? value : `${known}${name === 'cookie' ? ';' : ','} ${value}`;
  }
  return { method, url: path, headers, fields };
}

export class Http2Request extends Readable implements HttpRequest {
  readonly method: string;
  readonly url: string;
  readonly headers: IncomingHttpHeaders;
  readonly socket: Socket;
  complete = false;
  readonly #stream: Http2Stream;
  readonly #fields: RequestHead['fields'];
  /**
   * The number of received bytes that are buffered here and have not been returned to the client's flow-control window.
   */
  #untakenBytes = 0;
  /**
   * Collects the body data that arrives while no reader is waiting. Pushing it to the `Readable` would keep one object
   * per frame, however small the frame.
   */
  #unwanted: ByteCollector | undefined;
  #isWanted = false;

  constructor(stream: Http2Stream, { method, url, headers, fields }: HttpHead) {
    super();
    this.#stream = stream;
    this.method = method;
    this.url = url;
    this.headers = headers;
    this.#fields = fields;
    this.socket = stream.connection.socket as Socket;
  }

  /**
   * The headers with a separate array entry for each value. They are computed on demand, because few handlers need
   * them.
   */
  get headersDistinct(): Record<string, string[]> {
    const values = Object.create(null) as Record<string, string[]>;
    for (const { name, value } of this.#fields) (values[name] ??= []).push(value);
    return values;
  }

  receive(bytes: Buffer): void {
    this.#untakenBytes += bytes.length;
    if (this.#isWanted) this.#pass(bytes);
    else (this.#unwanted ??= new ByteCollector()).add(bytes);
  }

  finish(): void {
    this.complete = true;
    this.#passUnwanted();
    this.push(null);
  }

  override _read(): void {
    this.#isWanted = true;
    this.#take();
    this.#passUnwanted();
  }

  #passUnwanted(): void {
    if (this.#unwanted && this.#unwanted.size > 0) this.#pass(this.#unwanted.take());
  }

  #pass(bytes: Buffer): void {
    this.#isWanted = false;
    if (this.push(bytes)) this.#take();
  }

  #take(): void {
    const taken = this.#untakenBytes;
    this.#untakenBytes = 0;
    if (taken > 0) this.#stream.consumed(taken);
  }
}
