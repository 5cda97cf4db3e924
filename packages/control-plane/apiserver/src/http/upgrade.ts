/**
 * Handles protocol upgrades that are proxied to another server: exec, attach, port-forward and proxy. The request
 * passes through the usual filters. After a 101 response, the backend's bytes are written as the response's chunks, and
 * the client's bytes are read from the request's socket.
 */
import { type IncomingMessage, ServerResponse } from 'node:http';
import { type Duplex, Writable } from 'node:stream';
import type { Socket } from 'node:net';
import type { HttpHandler, HttpResponse, UpgradeListener } from '@flotilla/wire';

export interface Upgrade {
  readonly request: IncomingMessage;
  readonly socket: Duplex;
}

/** Starts a plain HTTP response that rejects an upgrade. The connection closes after it. */
export function beginRejection(
  { request, socket }: Upgrade,
  code: number,
  headers: Readonly<Record<string, string | number | string[]>>,
): ServerResponse {
  const rejection = new ServerResponse(request);
  rejection.assignSocket(socket as Socket);
  rejection.writeHead(code, { ...headers, connection: 'close' });
  return rejection;
}

/** Matches the paths that allow a protocol upgrade. */
const places =
  /^\/api\/v1\/(?:namespaces\/[^/]+\/)?(?:pods|services|nodes)\/[^/]+\/(?:exec|attach|portforward|proxy)(?:[/?]|$)/;

/**
 * Creates the listener for upgrade requests. It hijacks the connection and passes the request to `handler` if the path
 * allows an upgrade.
 * @param isAggregated returns true for a path that an aggregated API server serves.
 */
export function connectionsTakenOver(handler: HttpHandler, isAggregated: (path: string) => boolean): UpgradeListener {
  return (request, socket, head) => {
    const { url = '' } = request;
    if (!places.test(url) && !isAggregated(url.split('?')[0] ?? '')) return false;
    if (head.length > 0) socket.unshift(head);
    socket.on('error', () => socket.destroy());
    handler(request, new TakenOverResponse({ request, socket }));
    return true;
  };
}

/** True if the request's connection was hijacked for an upgrade. */
export function isTakenOver({ headers }: Pick<IncomingMessage, 'headers'>): boolean {
  return headers.upgrade !== undefined;
}

type Done = (error?: Error | null) => void;

class TakenOverResponse extends Writable implements HttpResponse {
  readonly #upgrade: Upgrade;
  readonly #socket: Duplex;
  /** The plain HTTP response to a rejected request. */
  #rejection: ServerResponse | undefined;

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
    this.#rejection = beginRejection(this.#upgrade, code, headers);
    return this;
  }

  flushHeaders(): void {
    this.#rejection?.flushHeaders();
  }

  /**
   * Closes the connection instead of sending 100 Continue, because no legitimate client sends a body with an upgrade
   * request.
   */
  writeContinue(): void {
    this.destroy();
  }

  /** Writes all waiting chunks together, because a TLS socket completes only one write in each event loop iteration. */
  override _writev(chunks: readonly { readonly chunk: Buffer }[], done: Done): void {
    const target = this.#rejection ?? this.#socket;
    target.cork();
    for (const [index, { chunk }] of chunks.entries())
      target.write(chunk, index === chunks.length - 1 ? done : undefined);
    target.uncork();
  }

  override _final(done: Done): void {
    const end = (): void => void this.#socket.end(() => done());
    if (this.#rejection) this.#rejection.end(end);
    else end();
  }

  override _destroy(error: Error | null, done: Done): void {
    if (!this.writableFinished) this.#socket.destroy();
    done(error);
  }
}
