/**
 * Serves the JSON gateway over WebSockets. As with etcd's WebSocket proxy, any gateway path can be upgraded. Each
 * client message is one request, each response is one message, and the WebSocket closes when the call ends. Browsers
 * cannot set headers on a WebSocket, so the auth token is passed in the subprotocol (`Bearer, TOKEN`) or in the cookie
 * `token`.
 */
import type { IncomingMessage } from 'node:http';
import type { Duplex } from 'node:stream';
import { WebSocket, WebSocketServer } from 'ws';
import { decodeUtf8 } from '@flotilla/base';
import { answerPings } from '@flotilla/wire';
import type { Exchange, Reply } from './exchange.ts';

/** Writing pauses while the client has this many unread bytes. */
const maxWaitingBytes = 64 * 1024;
/** Maximum number of requests queued for a handler. At this limit, reading from the WebSocket pauses. */
const maxWaitingRequests = 16;
/** Milliseconds to wait for the client's close frame before the connection is terminated. */
const closeTimeoutMs = 1000;

export interface WebSocketsOptions {
  /** Maximum size of a client's JSON message, in bytes. */
  readonly maxTextBytes: number;
  /** Handles the gateway call that a new WebSocket carries. */
  readonly answer: (exchange: Exchange) => void;
}

/** Handles an HTTP request to upgrade to a WebSocket. */
export type WebSockets = (request: IncomingMessage, socket: Duplex, head: Buffer) => void;

export function createWebSockets({ maxTextBytes, answer }: WebSocketsOptions): WebSockets {
  let server: WebSocketServer | undefined;
  return (request, socket, head) => {
    // The server is created on first use, because most members never receive a WebSocket request.
    server ??= new WebSocketServer({
      noServer: true,
      clientTracking: false,
      autoPong: false,
      maxPayload: maxTextBytes,
      // A browser needs the server to confirm the subprotocol that carried the token.
      handleProtocols: (protocols) => (protocols.has('Bearer') ? 'Bearer' : false),
    });
    server.handleUpgrade(request, socket, head, (webSocket) =>
      answer(new WebSocketExchange(answerPings(webSocket), request)),
    );
  };
}

class WebSocketExchange implements Exchange {
  readonly url: string;
  /** Always POST, the only method that the gateway accepts, regardless of the method of the upgrade request. */
  readonly method = 'POST';
  readonly peer: string;
  readonly signal: AbortSignal;
  readonly body: AsyncIterable<string>;
  readonly reply: Reply;
  readonly #authorization: string | undefined;

  constructor(webSocket: WebSocket, request: IncomingMessage) {
    const { remoteAddress = '', remotePort = 0 } = request.socket;
    this.url = request.url ?? '';
    this.peer = `${remoteAddress}:${remotePort}`;
    this.#authorization = authorizationOf(request);
    this.body = messagesOf(webSocket);
    this.reply = new WebSocketReply(webSocket);
    const closed = new AbortController();
    webSocket.once('close', () => closed.abort());
    // An error that the client caused ends the websocket, and the call with it.
    webSocket.on('error', () => webSocket.terminate());
    this.signal = closed.signal;
  }

  header(name: string): string | undefined {
    return name === 'authorization' ? this.#authorization : undefined;
  }
}

function authorizationOf({ headers }: IncomingMessage): string | undefined {
  const cookie = /(?:^|;\s*)token=([^;]*)/.exec(headers.cookie ?? '')?.[1];
  if (cookie !== undefined) return `Bearer ${cookie}`;
  const token = /Bearer,(.*)$/.exec(headers['sec-websocket-protocol'] ?? '')?.[1]?.trim();
  return token === undefined ? undefined : `Bearer ${token}`;
}

/**
 * Returns the client's messages as an iterable that can be consumed once. Pauses the WebSocket when the client sends
 * faster than the handler reads.
 */
function messagesOf(webSocket: WebSocket): AsyncIterable<string> {
  const waiting: string[] = [];
  let wake = (): void => undefined;
  // A message is one Buffer, because `binaryType` has its default.
  webSocket.on('message', (data: Buffer) => {
    waiting.push(`${decodeUtf8(data)}\n`);
    if (waiting.length >= maxWaitingRequests) webSocket.pause();
    wake();
  });
  webSocket.once('close', () => wake());
  return {
    async *[Symbol.asyncIterator]() {
      for (;;) {
        const text = waiting.shift();
        if (text !== undefined) {
          webSocket.resume();
          yield text;
        } else if (webSocket.readyState === WebSocket.CLOSED) {
          return;
        } else {
          await new Promise<void>((resolve) => {
            wake = resolve;
          });
        }
      }
    },
  };
}

class WebSocketReply implements Reply {
  begun = false;
  readonly #webSocket: WebSocket;
  #waiters: (() => void)[] = [];

  constructor(webSocket: WebSocket) {
    this.#webSocket = webSocket;
    webSocket.once('close', () => this.#wake());
  }

  /** Marks the response as started. The HTTP status is dropped, because a WebSocket has none. */
  begin(): void {
    this.begun = true;
  }

  get bufferedBytes(): number {
    return this.#webSocket.bufferedAmount;
  }

  line(text: string): boolean {
    return this.#send(text, { fin: true });
  }

  part(text: string): boolean {
    return this.#send(text, { fin: false });
  }

  #send(text: string, options: { readonly fin: boolean }): boolean {
    this.begun = true;
    this.#webSocket.send(text, options, () => {
      if (this.#hasSpace) this.#wake();
    });
    return this.#hasSpace;
  }

  drained(): Promise<void> {
    if (this.#hasSpace) return Promise.resolve();
    return new Promise((resolve) => {
      this.#waiters.push(resolve);
    });
  }

  end(text?: string): void {
    if (text !== undefined) this.line(text);
    this.#close();
  }

  reject(_status: number, text: string): void {
    this.end(text);
  }

  destroy(): void {
    this.#webSocket.terminate();
  }

  get #hasSpace(): boolean {
    return this.#webSocket.readyState !== WebSocket.OPEN || this.#webSocket.bufferedAmount <= maxWaitingBytes;
  }

  #wake(): void {
    const waiters = this.#waiters;
    this.#waiters = [];
    for (const resolve of waiters) resolve();
  }

  #close(): void {
    const webSocket = this.#webSocket;
    webSocket.close(1000);
    // Use a shorter close timeout than the 30 s of the `ws` library.
    const timer = setTimeout(() => webSocket.terminate(), closeTimeoutMs);
    webSocket.once('close', () => clearTimeout(timer));
    webSocket.resume();
  }
}
