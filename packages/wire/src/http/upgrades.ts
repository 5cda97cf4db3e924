/** Requests that ask to go on in another protocol. */
import type { IncomingMessage, Server } from 'node:http';
import type { Http2SecureServer } from 'node:http2';
import type { Duplex } from 'node:stream';

/** Takes a request, with what has come of the next protocol; false to decline the offer. */
export type UpgradeListener = (request: IncomingMessage, socket: Duplex, head: Buffer) => boolean;

/**
 * Gives upgrades to `listener`. A request that it declines is served as if it had asked for no upgrade. @param serve serves a connection
 * from its first byte.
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
 * The head of a request, without the offer of another protocol, which nothing obliges a server to take up (RFC 9110, section 7.8).
 * Node has given up the connection with the rest of such a request unread, so it begins again with this: `curl --http2` and Java's
 * client send their bodies along with the offer.
 */
function headWithoutUpgrade({ method, url, httpVersion, rawHeaders }: IncomingMessage): Buffer {
  const lines = [`${method} ${url} HTTP/${httpVersion}`];
  for (let i = 0; i < rawHeaders.length; i += 2) {
    const name = rawHeaders[i] ?? '';
    if (name.toLowerCase() !== 'upgrade') lines.push(`${name}: ${rawHeaders[i + 1]}`);
  }
  return Buffer.from(`${lines.join('\r\n')}\r\n\r\n`, 'latin1');
}
