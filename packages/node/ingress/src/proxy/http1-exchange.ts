/**
 * Sends one request to a pod over HTTP/1.1, and relays the response to the client.
 *
 * Requests and small responses are written at the end of the event loop's iteration. Each write may give the core to the
 * process that it wakes, which costs less if the writes come together.
 */
import { type ServerResponse, validateHeaderName, validateHeaderValue } from 'node:http';
import type { Socket } from 'node:net';
import { Writable } from 'node:stream';
import { OperatingError, atIterationEnd, errorMessageOf } from '@flotilla/base';
import { responseHeaders } from './headers.ts';
import {
  type Forwarded,
  type Request,
  type Response,
  breakOff,
  endWithTrailers,
  hasBody,
  mayRepeat,
  sendBody,
  sendHeaders,
} from './messages.ts';
import type { ConnectionUser, PodConnection } from './pod-connections.ts';
import { ResponseParser } from './response-parser.ts';
import { writeAndFree } from './write-and-free.ts';

/** The result of one attempt to send a request to a pod. After `retriable`, another attempt may follow. */
export type Attempt =
  | { readonly type: 'answered' }
  | { readonly type: 'malformed' | 'retriable' | 'failed' | 'too-large'; readonly reason: string };

export interface RequestHead extends Pick<Forwarded, 'maxBodyBytes'> {
  readonly method: string;
  /** The request line and the headers, with one character for each byte. */
  readonly text: string;
  readonly isChunked: boolean;
}

/** @throws if the request has a part that HTTP/1.1 can't carry, and that the pod could read as further headers */
export function encodeRequestHead({ method: asked = 'GET', path, headers, maxBodyBytes }: Forwarded): RequestHead {
  validateHeaderName(asked);
  const method = asked.toUpperCase();
  if (method === 'CONNECT' || /[^\x21-\xff]/u.test(path))
    throw new OperatingError('MALFORMED_REQUEST', 'invalid method or path');
  let text = `${method} ${path} HTTP/1.1\r\n`;
  let isChunked = false;
  for (let i = 0; i < headers.length; i += 2) {
    const [name, value] = [headers[i] ?? '', headers[i + 1] ?? ''];
    validateHeaderName(name);
    validateHeaderValue(name, value);
    isChunked ||= name === 'transfer-encoding';
    text += `${name}: ${value}\r\n`;
  }
  return { method, text: `${text}connection: keep-alive\r\n\r\n`, isChunked, maxBodyBytes };
}

export class Http1Exchange implements ConnectionUser {
  /** Resolves when the response has begun, or when it is certain that there is none. */
  readonly attempt: Promise<Attempt>;
  readonly #request: Request;
  readonly #response: ServerResponse;
  readonly #parser: ResponseParser;
  /** It is undefined once the exchange has ended, because another one may use the connection then. */
  #connection: PodConnection | undefined;
  #upload: Writable | undefined;
  #isAnswered = false;
  #settle: (attempt: Attempt) => void = () => undefined;

  constructor(connection: PodConnection, head: RequestHead, request: Request, response: Response) {
    this.attempt = new Promise((resolve) => (this.#settle = resolve));
    this.#request = request;
    // The cast is safe: HTTP/1 and HTTP/2 responses accept the same arguments here, but have no common type.
    this.#response = response as ServerResponse;
    this.#parser = new ResponseParser(head.method);
    this.#connection = connection;
    connection.user = this;
    connection.socket.cork();
    connection.socket.write(head.text, 'latin1');
    atIterationEnd(() => connection.socket.uncork());
    if (!hasBody(request)) return;
    const onTooLarge = (): void => this.#fail('too-large', 'the body is too large');
    this.#upload = createUpload(connection.socket, head);
    sendBody(request, this.#upload, { maxBodyBytes: head.maxBodyBytes, onTooLarge });
  }

  onData(bytes: Buffer): void {
    if (this.#connection?.socket.writableCorked) return this.#fail('malformed', 'it came before the request');
    try {
      this.#relay(this.#parser.read(bytes));
    } catch (error) {
      // Node also throws, if it can't write a status or a header in the client's version of HTTP.
      this.#fail('malformed', errorMessageOf(error));
    }
  }

  onEnd(): void {
    this.#parser.end();
    if (this.#parser.isComplete) this.onData(Buffer.alloc(0));
    else this.abort('the pod has closed the connection');
  }

  /** Closes the connection to the pod, unless the exchange has ended. */
  abort(reason: string): void {
    this.#fail('failed', reason);
  }

  #relay(body: Buffer): void {
    const [response, { head, isComplete, trailers }] = [this.#response, this.#parser];
    if (!head) return;
    if (!this.#isAnswered) {
      this.#isAnswered = true;
      this.#settle({ type: 'answered' });
      response.writeHead(head.status, responseHeaders(head.status, head.headers));
      // Most responses arrive in one read, and go to the client in one write.
      if (isComplete && !trailers) return this.#finish(() => atIterationEnd(() => response.end(body)));
      // Node holds headers back until the first write, but an event stream may stay silent for long.
      if (body.length === 0) sendHeaders(response);
    }
    const hasRoom = body.length === 0 || writeAndFree(response, body);
    if (isComplete) return this.#finish(() => endWithTrailers(response, trailers ?? {}));
    if (hasRoom) return;
    this.#connection?.socket.pause();
    response.once('drain', () => this.#connection?.socket.resume());
  }

  #finish(endResponse: () => void): void {
    endResponse();
    // A pod that has answered before the end of the request would read the next request as the rest of this one.
    this.#end({ isReusable: this.#parser.isReusable && this.#upload?.writableFinished !== false });
  }

  #fail(type: 'malformed' | 'failed' | 'too-large', reason: string): void {
    if (!this.#connection) return;
    const isOutdated = this.#connection.isReused && mayRepeat(this.#request);
    this.#end({ isReusable: false });
    if (this.#isAnswered) breakOff(this.#response);
    else this.#settle({ type: isOutdated ? 'retriable' : type, reason });
  }

  #end(outcome: { readonly isReusable: boolean }): void {
    if (this.#upload) {
      // The rest of the body is discarded, because many clients read no response until they have sent all of it.
      this.#request.unpipe(this.#upload).resume();
      this.#upload.destroy();
    }
    this.#connection?.release(outcome);
    this.#connection = undefined;
  }
}

/** Returns the stream for a request's body. The connection reports the errors of its writes. */
function createUpload(socket: Socket, { isChunked }: RequestHead): Writable {
  return new Writable({
    write(bytes: Buffer, _encoding, done) {
      // An empty chunk would end the body.
      if (bytes.length === 0) return done();
      socket.cork();
      if (isChunked) socket.write(`${bytes.length.toString(16)}\r\n`);
      const hasRoom = socket.write(bytes);
      if (isChunked) socket.write('\r\n');
      if (!hasRoom) socket.once('drain', done);
      socket.uncork();
      if (hasRoom) done();
    },
    final(done) {
      if (isChunked) socket.write('0\r\n\r\n');
      done();
    },
  });
}
