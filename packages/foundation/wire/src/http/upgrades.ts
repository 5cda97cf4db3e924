/** Handles HTTP/1.1 upgrade requests, which ask to switch the connection to another protocol such as WebSocket. */
import type { IncomingMessage, Server } from 'node:http';
import type { Http2SecureServer } from 'node:http2';
import type { Duplex } from 'node:stream';

/**
 * Handles an upgrade request. `head` holds the bytes that have already arrived after the request headers. Returns false
 * to decline the upgrade.
 */
export type UpgradeListener = (request: IncomingMessage, socket: Duplex, head: Buffer) => boolean;

/**
 * Passes upgrade requests to `listener`. A request that the listener declines is served as if it had no Upgrade header.
 * @param serve handles a connection as if it were new, parsing it from the first unread byte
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
 * Serializes a request's headers again without the Upgrade header, which a server may ignore (RFC 9110, section 7.8).
 * Node has already detached the connection without reading the body, so the request must be parsed again from these
 * bytes. This matters because `curl --http2` and Java's client send an Upgrade header on requests that have a body.
 */
function headWithoutUpgrade({ method, url, httpVersion, rawHeaders }: IncomingMessage): Buffer {
  const lines = [`${method} ${url} HTTP/${httpVersion}`];
  for (let i = 0; i < rawHeaders.length; i += 2) {
    const name = rawHeaders[i] ?? '';
    if (name.toLowerCase() !== 'upgrade') lines.push(`${name}: ${rawHeaders[i + 1]}`);
  }
  return Buffer.from(`${lines.join('\r\n')}\r\n\r\n`, 'latin1');
}
