/** Exposes the response to a plain HTTP/2 request as a writable stream. */
import { Writable } from 'node:stream';
import { encodeHeaderBlock } from '../http2/header-writer.ts';
import { ErrorCode } from '../http2/protocol.ts';
import type { Http2Stream } from '../http2/stream.ts';
import type { HttpResponse } from '../rpc/http-exchange.ts';

type Done = (error?: Error | null) => void;

const goOn = encodeHeaderBlock([[':status', '100']]);

export class Http2Response extends Writable implements HttpResponse {
  readonly #stream: Http2Stream;
  readonly #hasBody: boolean;
  /** The encoded response headers, or undefined once they have been sent. */
  #head: Buffer | undefined = encodeHeaderBlock([[':status', '200']]);
  /** The callback of the pending write, which is called when the stream can accept more data. */
  #onCapacity: Done | undefined;
  /** The callback of `_final`, which is called once the whole response has been sent. */
  #onLeft: Done | undefined;

  /**
   * Creates the response for a stream. As in Node's HTTP/1.1 server, the body of a response to HEAD is discarded. A
   * client would close the whole connection if it received one.
   */
  constructor(stream: Http2Stream, method: string) {
    super();
    this.#hasBody = method !== 'HEAD';
    this.#stream = stream;
  }

  /** Sets the response status and headers. It drops the `connection` header, which HTTP/2 forbids. */
  writeHead(code: number, headers: Readonly<Record<string, string | number | string[]>>): this {
    const fields = Object.entries(headers)
      .filter(([name]) => name !== 'connection')
      .flatMap(([name, value]) => [value].flat().map((one): [string, string] => [name.toLowerCase(), String(one)]));
    this.#head = encodeHeaderBlock([[':status', String(code)], ...fields]);
    return this;
  }

  flushHeaders(): void {
    if (this.#head) this.#stream.sendHeaders(this.#head);
    this.#head = undefined;
  }

  writeContinue(): void {
    this.#stream.sendHeaders(goOn);
  }

  ensureCapacity(): void {
    const onCapacity = this.#onCapacity;
    this.#onCapacity = undefined;
    onCapacity?.();
  }

  /** Called when the whole response has been sent or the client has disconnected. */
  leave(): void {
    this.#onLeft?.();
  }

  override _write(chunk: Buffer, _encoding: string, done: Done): void {
    this.#send([chunk], done);
  }

  override _writev(chunks: readonly { readonly chunk: Buffer }[], done: Done): void {
    this.#send(
      chunks.map(({ chunk }) => chunk),
      done,
    );
  }

  override _final(done: Done): void {
    this.#onLeft = done;
    if (this.#head) this.#stream.sendTrailers(this.#head);
    else this.#stream.endAnswer();
  }

  override _destroy(error: Error | null, done: Done): void {
    this.#stream.reset(ErrorCode.CANCEL);
    done(error);
  }

  #send(pieces: readonly Buffer[], done: Done): void {
    this.flushHeaders();
    if (this.#hasBody) this.#stream.sendBody(pieces);
    if (this.#stream.writable) done();
    else this.#onCapacity = done;
  }
}
