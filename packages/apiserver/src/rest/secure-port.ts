/** The one TLS port. REST comes by HTTP/2 or HTTP/1.1, as the client likes; gRPC by HTTP/2. */
import type { IncomingHttpHeaders, Server as HttpServer } from 'node:http';
import { type Server, createServer } from 'node:https';
import type { AddressInfo } from 'node:net';
import type { TLSSocket } from 'node:tls';
import { type Logger, OperatingError, messageOf } from '@flotilla/base';
import {
  type HttpHandler,
  type RpcServer,
  type UpgradeListener,
  listenForUpgrades,
  oneHandshake,
} from '@flotilla/wire';
import { connectionsTakenOver } from '../http/upgrade.ts';
import { watchesOverWebSockets } from './websocket.ts';

export interface FrontOptions {
  readonly bindAddress: string;
  /** 0: any free one. */
  readonly port: number;
  /** PEM. */
  readonly cert: string;
  readonly key: string;
  /** PEM: the authorities of client certificates; empty: none are accepted. */
  readonly clientCas: readonly string[];
  /** Sees each connection first. */
  readonly onConnection: (socket: TLSSocket) => void;
  /** Serves requests over HTTP/1.1. */
  readonly listener: HttpHandler;
  /** Whether another server answers requests for a path: it may speak other protocols there. */
  readonly isElsewhere: (path: string) => boolean;
  /** Serves connections over HTTP/2, whatever their requests are. */
  readonly http2: RpcServer;
  readonly logger: Logger;
}

export interface Front {
  /** `host:port`. */
  readonly address: string;
  /** Takes no new connections, and ends the present ones at most `graceMs` later. */
  close(graceMs: number): Promise<void>;
}

/** @throws OperatingError `LISTEN_FAILED`. */
export async function openFront(options: FrontOptions): Promise<Front> {
  const sockets = new Set<TLSSocket>();
  const server = createServer(
    {
      cert: options.cert,
      key: options.key,
      ...(options.clientCas.length > 0 && { ca: [...options.clientCas] }),
      requestCert: true,
      rejectUnauthorized: false,
      noDelay: true,
      minVersion: 'TLSv1.2',
      secureOptions: oneHandshake,
      // The first protocol that the client also offers is chosen; with HTTP/2 one connection carries all of its
      // requests. There is no ALPN callback: before Node 20.20 a wrong result from one ends the process.
      ALPNProtocols: ['h2', 'http/1.1'],
    },
    options.listener,
  );
  // Node's own listener speaks HTTP/1.1 on every connection; ours comes before it and hands over the rest.
  const http1 = server.listeners('secureConnection') as ((this: HttpServer, socket: TLSSocket) => void)[];
  server.removeAllListeners('secureConnection');
  server.on('secureConnection', (socket: TLSSocket) => {
    options.onConnection(socket);
    sockets.add(socket);
    socket.on('close', () => sockets.delete(socket));
    socket.on('error', (error) => options.logger.debug('a connection failed', { error: messageOf(error) }));
    if (socket.alpnProtocol !== 'h2') for (const listener of http1) listener.call(server, socket);
    else options.http2.accept(socket);
  });
  const takeOver = connectionsTakenOver(options.listener, options.isElsewhere);
  const watch = watchesOverWebSockets(options.listener);
  const upgrade: UpgradeListener = (request, ...rest) => {
    moveProtocolToken(request.headers);
    return takeOver(request, ...rest) || watch(request, ...rest);
  };
  listenForUpgrades(server, upgrade, (socket) => {
    server.emit('secureConnection', socket);
  });
  // A client that sends `Expect: 100-continue` gets that answer only when the body is read, so any refusal comes first.
  server.on('checkContinue', options.listener);
  server.on('tlsClientError', (error) => options.logger.debug('a TLS handshake failed', { error: messageOf(error) }));
  server.requestTimeout = 60_000;
  server.headersTimeout = 30_000;
  server.keepAliveTimeout = 75_000;
  await listen(server, options);
  const { address, port } = server.address() as AddressInfo;

  return {
    address: address.includes(':') ? `[${address}]:${port}` : `${address}:${port}`,
    async close(graceMs) {
      const closed = new Promise<void>((resolve) => {
        server.close(() => resolve());
      });
      const drained = options.http2.close(graceMs);
      server.closeIdleConnections();
      const timer = setTimeout(() => {
        for (const socket of sockets) socket.destroy();
      }, graceMs);
      await Promise.all([closed, drained]);
      clearTimeout(timer);
    },
  };
}

function listen(server: Server, { bindAddress, port }: FrontOptions): Promise<void> {
  return new Promise((resolve, reject) => {
    const refuse = (error: Error): void => {
      reject(
        new OperatingError('LISTEN_FAILED', `cannot listen on ${bindAddress}:${port}: ${error.message}`, {
          cause: error,
        }),
      );
    };
    server.once('error', refuse);
    server.listen(port, bindAddress, () => {
      server.off('error', refuse);
      resolve();
    });
  });
}

const prefix = 'base64url.bearer.authorization.k8s.io.';

/**
 * A browser can't give a websocket an `Authorization` header, so its client names the token as one of the websocket's protocols.
 * Moves the token to `authorization`. Among the protocols it would be forwarded to pods, and sent back in the answer.
 */
function moveProtocolToken(headers: IncomingHttpHeaders): void {
  const protocols = (headers['sec-websocket-protocol'] ?? '').split(',').map((protocol) => protocol.trim());
  const encoded = protocols.find((protocol) => protocol.startsWith(prefix))?.slice(prefix.length);
  if (encoded === undefined) return;
  headers.authorization ??= `Bearer ${Buffer.from(encoded, 'base64url').toString()}`;
  const others = protocols.filter((protocol) => !protocol.startsWith(prefix));
  if (others.length > 0) headers['sec-websocket-protocol'] = others.join(', ');
  else delete headers['sec-websocket-protocol'];
}
