/** An HTTP CONNECT proxy on a Unix socket. The socket file's permissions are its only access control. */
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { type IncomingHttpHeaders, type RequestListener, createServer } from 'node:http';
import { basename, join, relative } from 'node:path';
import type { Socket } from 'node:net';
import type { Duplex } from 'node:stream';
import {
  type DialTarget,
  type Logger,
  joinSockets,
  limitConnections,
  errorMessageOf,
  findForbiddenAddress,
  forbiddenAddressHeader,
} from '@flotilla/base';
import { type CleanupHook, registerCleanupHook } from '@flotilla/linux';

export interface ConnectProxyOptions {
  /** The path of the Unix socket. An existing file at this path is replaced. */
  readonly socketPath: string;
  /**
   * Connects to the target of a CONNECT request. If it rejects, the error message becomes the body of the 502 response.
   */
  dial(target: DialTarget, headers: IncomingHttpHeaders): Promise<Socket>;
  /** Answers requests other than CONNECT. Default: they are refused. */
  readonly onRequest?: RequestListener;
  readonly logger: Logger;
}

export interface ConnectProxy {
  /** The path to connect to, which may be relative to this process's working directory. */
  readonly socketPath: string;
  close(): Promise<void>;
}

/** The longest socket path that Linux accepts. */
const pathMaxBytes = 107;

/**
 * Chooses a socket path that is short enough for the kernel. If the wanted path is too long, it is made relative to the
 * working directory when it is below that directory, and is otherwise replaced by a path in a private temporary
 * directory. Paths with `..` are avoided, because they break when the working directory is moved.
 */
function placeSocket(wanted: string): { readonly socketPath: string; readonly cleanup?: CleanupHook } {
  const socketPath = [wanted, relative(process.cwd(), wanted)].find(
    (path) => !path.startsWith('../') && Buffer.byteLength(path) <= pathMaxBytes,
  );
  if (socketPath !== undefined) return { socketPath };
  const directory = mkdtempSync('/tmp/flotilla-');
  const shortPath = join(directory, basename(wanted));
  return { socketPath: shortPath, cleanup: registerCleanupHook('rm -f "$1"; rmdir "$2"', [shortPath, directory]) };
}

export async function startConnectProxy({ dial, logger, ...options }: ConnectProxyOptions): Promise<ConnectProxy> {
  const { socketPath, cleanup } = placeSocket(options.socketPath);
  const connections = new Set<Duplex>();
  const track = (socket: Duplex): void => {
    connections.add(socket);
    socket.once('close', () => connections.delete(socket));
    socket.on('error', (error) =>
      logger.debug('a connection through a proxy broke', { reason: errorMessageOf(error) }),
    );
  };
  const server = createServer(
    options.onRequest ??
      ((_, response) => response.writeHead(405, { allow: 'CONNECT' }).end('This is a proxy for CONNECT\n')),
  );
  limitConnections(server, { name: socketPath, isProxy: true, logger });
  server.on('connect', ({ url = '', headers }, client, head) => {
    track(client);
    const target = parseAuthority(url);
    if (!target) return void client.end('HTTP/1.1 400 Bad Request\r\n\r\n');
    dial(target, headers).then(
      (upstream) => {
        track(upstream);
        if (client.destroyed) return void upstream.destroy();
        client.write('HTTP/1.1 200 OK\r\n\r\n');
        if (head.length > 0) upstream.write(head);
        // The cast is needed because Node.js types an HTTP server's connection as a Duplex, although here it is always
        // a Socket.
        joinSockets(client as Socket, upstream);
      },
      (error: unknown) => {
        const address = findForbiddenAddress(error);
        const header = address === undefined ? '' : `${forbiddenAddressHeader}: ${address}\r\n`;
        client.end(`HTTP/1.1 502 Bad Gateway\r\n${header}\r\n${errorMessageOf(error)}`);
      },
    );
  });
  rmSync(options.socketPath, { force: true });
  server.listen(socketPath);
  await once(server, 'listening');
  return {
    socketPath,
    async close() {
      const closed = once(server, 'close');
      server.close();
      for (const socket of connections) socket.destroy();
      await closed;
      await cleanup?.execute();
    },
  };
}

/**
 * Parses the target of a CONNECT request: `host:port`, with an IPv6 address in brackets. Returns undefined if it is
 * malformed.
 */
function parseAuthority(text: string): DialTarget | undefined {
  const [, address, name, port] = /^(?:\[([\da-fA-F:.]+)\]|([^:[\]/]+)):(\d{1,5})$/.exec(text) ?? [];
  const host = address ?? name;
  return host === undefined || Number(port) > 65_535 ? undefined : { host, port: Number(port) };
}
