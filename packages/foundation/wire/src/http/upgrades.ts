/** Requests that ask to go on in another protocol. */
import type { IncomingMessage, Server } from 'node:http';
import type { Http2SecureServer } from 'node:http2';
import type { Duplex } from 'node:stream';

/**
 * Handles an upgrade request, with the bytes of the new protocol that have already arrived. Returns false to decline
 * it.
 */
export type UpgradeListener = (request: IncomingMessage, socket: Duplex, head: Buffer) => boolean;

/**
 * Passes upgrade requests to `listener`. A declined request is served as if it had no Upgrade header.
 * @param serve serves a connection from its first byte.
 */
export function listenForUpgrades(
  server: Server | Http2SecureServer,
  listener: UpgradeListener,
  serve: (socket: Duplex) => void,
): void {
  server.on('upgrade', (request: IncomingMessage, socket: Duplex, head: Buffer) => {
    if (listener(request, socket, head)) return;
    socket.unshift(Buffer.concat([headWithoutUpgrade(request), head]));
    serve(socket);
    socket.resume();
  });
}

export function asksForWebSocket({ method, headers }: IncomingMessage): boolean {
  return method === 'GET' && headers.upgrade?.toLowerCase() === 'websocket';
}

/**
 * Rebuilds a request's head without the upgrade offer, which a server may ignore (RFC 9110, section 7.8). Node has
 * detached the connection with the body unread, so the request is parsed again from this head. `curl --http2` and
 * Java's client send their bodies together with the offer.
 */
function headWithoutUpgrade({ method, url, httpVersion, rawHeaders }: IncomingMessage): Buffer {
  const lines = [`${method} ${url} HTTP/${httpVersion}`];
  for (let i = 0; i < rawHeaders.length; i += 2) {
    const name = rawHeaders[i] ?? '';
    if (name.toLowerCase() !== 'upgrade') lines.push(`${name}: ${rawHeaders[i + 1]}`);
  }
  return Buffer.from(`${lines.join('\r\n')}\r\n\r\n`, 'latin1');
}
