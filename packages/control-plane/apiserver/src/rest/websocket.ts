/**
 * Serves watches and pod logs over a WebSocket, for clients that cannot read a streamed response (Java's fabric8,
 * browsers). A watch sends one message per event.
 */
import type { ServerResponse } from 'node:http';
import { Writable } from 'node:stream';
import {
  type HttpHandler,
  type HttpResponse,
  type UpgradeListener,
  asksForWebSocket,
  answerPings,
  splitIntoPayloads,
} from '@flotilla/wire';
import { type WebSocket, WebSocketServer } from 'ws';
import { protobuf } from '../http/format.ts';
import { isWatch } from '../http/query.ts';
import { type Upgrade, beginRejection } from '../http/upgrade.ts';

/**
 * Maximum size in bytes of a message from the client. It is small because clients are not expected to send messages.
 */
const maxPayload = 1024;
const lengthBytes = 4;
const oldWatchPath = /^\/(?:api|apis\/[^/]+)\/[^/]+\/watch\//u;
const logPath = /^\/api\/v1\/namespaces\/[^/]+\/pods\/[^/]+\/log$/u;
const base64Protocol = 'base64.binary.k8s.io';

export function streamsOverWebSockets(handler: HttpHandler): UpgradeListener {
  const server = new WebSocketServer({ noServer: true, clientTracking: false, autoPong: false, maxPayload });
  return (request, socket, head) => {
    const [path = '', query] = (request.url ?? '').split('?');
    const asksForWatch = oldWatchPath.test(path) || isWatch(new URLSearchParams(query));
    if (!asksForWebSocket(request) || !(asksForWatch || logPath.test(path))) return false;
    socket.on('error', () => socket.destroy());
    handler(request, new WebSocketResponse(server, { request, socket, head }));
    return true;
  };
}

interface WebSocketUpgrade extends Upgrade {
  readonly head: Buffer;
}

type Done = (error?: Error | null) => void;

/**
 * An HTTP response that is sent over a WebSocket. The handshake completes only when a 200 response begins, so a
 * rejected request gets a plain HTTP response.
 */
class WebSocketResponse extends Writable implements HttpResponse {
  readonly #server: WebSocketServer;
  readonly #upgrade: WebSocketUpgrade;
  #webSocket: WebSocket | undefined;
  #rejection: ServerResponse | undefined;
  #content: 'lines' | 'frames' | 'bytes' = 'lines';
  /** The buffered parts of a line whose newline has not been written yet. */
  #line: Buffer[] = [];

  constructor(server: WebSocketServer, upgrade: WebSocketUpgrade) {
    super();
    this.#server = server;
    this.#upgrade = upgrade;
    upgrade.socket.on('close', () => this.destroy());
  }

  writeHead(code: number, headers: Readonly<Record<string, string | number | string[]>>): this {
    if (code === 200) {
      if (headers['content-type'] === protobuf.streamType) this.#content = 'frames';
      else if (String(headers['content-type']).startsWith('text/plain')) this.#content = 'bytes';
      const { request, socket, head } = this.#upgrade;
      this.#server.handleUpgrade(request, socket, head, (webSocket) => {
        webSocket.on('error', () => webSocket.terminate());
        this.#webSocket = answerPings(webSocket);
      });
    } else {
      this.#rejection = beginRejection(this.#upgrade, code, headers);
    }
    return this;
  }

  flushHeaders(): void {
    this.#rejection?.flushHeaders();
  }

  /**
   * Closes the connection instead of sending 100 Continue, because no legitimate client sends a body with a WebSocket
   * handshake.
   */
  writeContinue(): void {
    this.destroy();
  }

  override _write(chunk: Buffer, _encoding: string, done: Done): void {
    if (this.#rejection) return void this.#rejection.write(chunk, done);
    if (this.#content === 'frames') this.#sendFrames(chunk);
    else if (this.#content === 'bytes') this.#sendBytes(chunk);
    else this.#sendLines(chunk);
    // Backpressure: a client that does not read pauses the stream.
    if ((this.#webSocket?.bufferedAmount ?? 0) < this.writableHighWaterMark) done();
    else this.#upgrade.socket.once('drain', () => done());
  }

  #sendBytes(chunk: Buffer): void {
    for (const payload of splitIntoPayloads(chunk))
      this.#webSocket?.send(this.#webSocket.protocol === base64Protocol ? payload.toString('base64') : payload);
  }

  #sendLines(chunk: Buffer): void {
    let start = 0;
    for (let end = chunk.indexOf(10); end >= 0; end = chunk.indexOf(10, start)) {
      this.#webSocket?.send(Buffer.concat([...this.#line, chunk.subarray(start, end)]), { binary: false });
      this.#line = [];
      start = end + 1;
    }
    if (start < chunk.length) this.#line.push(chunk.subarray(start));
  }

  /**
   * Sends each length-prefixed protobuf frame in the chunk as one message. The prefix is stripped, because a WebSocket
   * message has its own length.
   */
  #sendFrames(chunk: Buffer): void {
    for (let start = 0; start < chunk.length;) {
      const end = start + lengthBytes + chunk.readUInt32BE(start);
      this.#webSocket?.send(chunk.subarray(start + lengthBytes, end), { binary: true });
      start = end;
    }
  }

  override _final(done: Done): void {
    this.#webSocket?.close(1000);
    if (!this.#rejection) return done();
    this.#rejection.end(() => {
      this.#upgrade.socket.end();
      done();
    });
  }

  override _destroy(error: Error | null, done: Done): void {
    // After a normal end, leave the socket open so that the client can complete the WebSocket closing handshake.
    if (!this.writableFinished) this.#upgrade.socket.destroy();
    done(error);
  }
}
