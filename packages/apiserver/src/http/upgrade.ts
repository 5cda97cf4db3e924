/**
 * Connections that are upgraded to a protocol that another server speaks: connections into pods, and proxied ones. The
 * request goes through the usual steps. An answer of 101 is the head of what follows, and its chunks are whatever the
 * other server sends; what the client sends is read from the request's socket.
 */
import { type IncomingMessage, ServerResponse } from 'node:http';
import { type Duplex, Writable } from 'node:stream';
import type { Socket } from 'node:net';
import type { HttpHandler, HttpResponse, UpgradeListener } from '@flotilla/wire';

export interface Upgrade {
  readonly request: IncomingMessage;
  readonly socket: Duplex;
}

/**
 * Refuses a protocol upgrade with a plain HTTP answer.
 * The answer, whose head is sent; the connection ends with it.
 */
export function beginRefusal(
  { request, socket }: Upgrade,
  code: number,
  headers: Readonly<Record<string, string | number | string[]>>,
): ServerResponse {
  const refusal = new ServerResponse(request);
  refusal.assignSocket(socket as Socket);
  refusal.writeHead(code, { ...headers, connection: 'close' });
  return refusal;
}

/** Paths whose requests may ask for another protocol. */
const places =
  /^\/api\/v1\/(?:namespaces\/[^/]+\/)?(?:pods|services|nodes)\/[^/]+\/(?:exec|attach|portforward|proxy)(?:[/?]|$)/;

/** @param isElsewhere whether another server answers requests for a path. */
export function connectionsTakenOver(handler: HttpHandler, isElsewhere: (path: string) => boolean): UpgradeListener {
  return (request, socket, head) => {
    const { url = '' } = request;
    if (!places.test(url) && !isElsewhere(url.split('?')[0] ?? '')) return false;
    if (head.length > 0) socket.unshift(head);
    socket.on('error', () => socket.destroy());
    handler(request, new TakenOverResponse({ request, socket }));
    return true;
  };
}

/** Whether a request's connection was handed over with it. */
export function isTakenOver({ headers }: Pick<IncomingMessage, 'headers'>): boolean {
  return headers.upgrade !== undefined;
}

type Done = (error?: Error | null) => void;

class TakenOverResponse extends Writable implements HttpResponse {
  readonly #upgrade: Upgrade;
  readonly #socket: Duplex;
  /** An answer in HTTP, to a request that is refused. */
  #refusal: ServerResponse | undefined;

  constructor(upgrade: Upgrade) {
    super();
    this.#upgrade = upgrade;
    this.#socket = upgrade.socket;
    this.#socket.on('close', () => this.destroy());
  }

  writeHead(code: number, headers: Readonly<Record<string, string | number | string[]>>): this {
    if (code === 101) {
      const fields = Object.entries(headers).flatMap(([name, value]) => [value].flat().map((one) => `${name}: ${one}`));
      this.#socket.write(`HTTP/1.1 101 Switching Protocols\r\n${fields.join('\r\n')}\r\n\r\n`);
      return this;
    }
    this.#refusal = beginRefusal(this.#upgrade, code, headers);
    return this;
  }

  flushHeaders(): void {
    this.#refusal?.flushHeaders();
  }

  /** No client sends a body with an upgrade request. */
  writeContinue(): void {
    this.destroy();
  }

  override _write(chunk: Buffer, _encoding: string, done: Done): void {
    (this.#refusal ?? this.#socket).write(chunk, done);
  }

  override _final(done: Done): void {
    const end = (): void => void this.#socket.end(() => done());
    if (this.#refusal) this.#refusal.end(end);
    else end();
  }

  override _destroy(error: Error | null, done: Done): void {
    if (!this.writableFinished) this.#socket.destroy();
    done(error);
  }
}
