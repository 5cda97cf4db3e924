/**
 * A minimal HTTP/1.1 client over TLS for generating load. It barely parses responses, so that the load generator is not
 * the bottleneck of a benchmark.
 */
import { once } from 'node:events';
import { type ConnectionOptions, type TLSSocket, connect } from 'node:tls';

export interface Answer {
  readonly code: number;
  /**
   * Returns the response body. It is a method because concatenating the chunks takes as long as receiving them, and
   * most callers do not need the body.
   */
  body(): Buffer;
}

/** The byte sequence that ends each JSON event in a watch response. It occurs nowhere else in the stream. */
const eventEnd = Buffer.from('}\n');

/** Opens a watch and calls `onEvent` once for each complete event received. */
export async function openWatch(
  options: ConnectionOptions,
  path: string,
  onEvent: () => void,
): Promise<{ close(): void }> {
  const socket = connect({ ...options, ALPNProtocols: ['http/1.1'] });
  await once(socket, 'secureConnect');
  let last = 0;
  let isOpen = false;
  const opened = new Promise<void>((resolve, reject) => {
    socket.on('error', reject);
    socket.on('data', (chunk: Buffer) => {
      if (!isOpen && !chunk.toString('latin1').startsWith('HTTP/1.1 200'))
        reject(new Error(`the watch request failed: ${chunk.toString()}`));
      isOpen = true;
      resolve();
      if (last === eventEnd[0] && chunk[0] === eventEnd[1]) onEvent();
      for (let at = chunk.indexOf(eventEnd); at >= 0; at = chunk.indexOf(eventEnd, at + 1)) onEvent();
      last = chunk.at(-1) ?? 0;
    });
  });
  socket.write(`GET ${path} HTTP/1.1\r\nhost: localhost\r\naccept: application/json\r\n\r\n`);
  await opened;
  return { close: () => void socket.destroy() };
}

const headEnd = Buffer.from('\r\n\r\n');
const chunksEnd = Buffer.from('\r\n0\r\n\r\n');

export class Connection {
  readonly #socket: TLSSocket;
  #chunks: Buffer[] = [];
  #size = 0;
  /** The status code and body offsets of the response being received. Undefined until its headers have arrived. */
  #expected: { readonly start: number; readonly end: number; readonly code: number } | undefined;
  #resolve: ((answer: Answer) => void) | undefined;
  #reject: ((error: Error) => void) | undefined;

  private constructor(socket: TLSSocket) {
    this.#socket = socket;
    socket.on('data', (chunk: Buffer) => this.#read(chunk));
    socket.on('error', (error: Error) => this.#reject?.(error));
    socket.on('close', () => this.#reject?.(new Error('the connection has ended')));
  }

  static async open(options: ConnectionOptions): Promise<Connection> {
    const socket = connect({ ...options, ALPNProtocols: ['http/1.1'] });
    await once(socket, 'secureConnect');
    socket.setNoDelay(true);
    return new Connection(socket);
  }

  /** Sends a request and resolves with the response. Only one request may be in flight on a connection at a time. */
  send(method: string, path: string, body = '', type = 'application/json'): Promise<Answer> {
    const fields = body === '' ? '' : `content-type: ${type}\r\ncontent-length: ${Buffer.byteLength(body)}\r\n`;
    this.#socket.write(
      `${method} ${path} HTTP/1.1\r\nhost: localhost\r\naccept: application/json\r\n${fields}\r\n${body}`,
    );
    return new Promise((resolve, reject) => {
      this.#resolve = resolve;
      this.#reject = reject;
    });
  }

  /** Destroys the connection, so that the request in flight rejects with `error`. */
  abort(error: Error): void {
    this.#socket.destroy(error);
  }

  close(): void {
    this.#reject = undefined;
    this.#socket.destroy();
  }

  #read(chunk: Buffer): void {
    this.#chunks.push(chunk);
    this.#size += chunk.length;
    this.#expected ??= this.#readHead();
    if (!this.#expected) return;
    const { start, end, code } = this.#expected;
    if (end === Infinity ? !this.#endsChunks() : this.#size < end) return;
    const chunks = this.#chunks;
    const body = (): Buffer => Buffer.concat(chunks).subarray(start);
    this.#chunks = [];
    this.#size = 0;
    this.#expected = undefined;
    this.#resolve?.({ code, body });
  }

  #readHead(): { readonly start: number; readonly end: number; readonly code: number } | undefined {
    const bytes = Buffer.concat(this.#chunks);
    const at = bytes.indexOf(headEnd);
    if (at < 0) return undefined;
    const start = at + headEnd.length;
    const head = bytes.toString('latin1', 0, start);
    const length = /\r\ncontent-length: (\d+)/i.exec(head)?.[1];
    return { start, end: length === undefined ? Infinity : start + Number(length), code: Number(head.slice(9, 12)) };
  }

  #endsChunks(): boolean {
    const last = this.#chunks.at(-1) ?? headEnd;
    const tail = last.length >= chunksEnd.length ? last : Buffer.concat(this.#chunks.slice(-3));
    return tail.subarray(-chunksEnd.length).equals(chunksEnd);
  }
}
