/**
 * Serves gRPC, HTTP/1.1 or both on one port or Unix socket, over TLS, plaintext or both. The first bytes of a
 * connection identify its protocol: a TLS handshake begins with the byte 22, and HTTP/2 with `PRI`. The socket is then
 * passed to the matching server with those bytes unread. The multiplexer owns every socket that it accepted until
 * `close`.
 */
import http from 'node:http';
import net from 'node:net';
import type { TLSSocket } from 'node:tls';
import { limitConnections } from '@flotilla/base';
import { type RpcServer, type UpgradeListener, listenForUpgrades } from '@flotilla/wire';
import { type ServerTls, createAcceptor } from '../tls/server-tls.ts';
import { type ListenOptions, listen } from './listening.ts';

/** Milliseconds after which a new connection that has sent nothing is closed. */
const helloTimeoutMs = 10_000;
/** Number of initial bytes needed to identify a connection's protocol. */
const helloBytes = 3;
/** The first byte of a TLS handshake (RFC 8446, section 5.1). */
const handshakeType = 22;

export interface PortMuxOptions extends ListenOptions {
  /** If set, clients must use TLS; otherwise the port is plaintext. */
  readonly tls?: ServerTls | undefined;
  /** Serves plaintext as well as TLS. */
  readonly clearTextToo?: boolean;
  /** Serves HTTP/2 connections, and is closed with the port. If absent, only HTTP/1.1 is served. */
  readonly grpc?: RpcServer;
  /** Serves HTTP/1.1 requests. If absent, such connections are closed without a response. */
  readonly onRequest?: http.RequestListener;
  /** May accept a protocol upgrade; a declined one is served as an ordinary request. */
  readonly onUpgrade?: UpgradeListener;
}

export interface PortMux {
  /** The port that was bound; undefined for a Unix socket. */
  readonly port: number | undefined;
  /** Starts to serve connections, including those that were accepted earlier. */
  serve(): void;
  /** Stops accepting connections, gives calls `graceMs` to finish, then closes all connections. */
  close(graceMs: number): Promise<void>;
}

/** @throws OperatingError with a remedy if the address can't be bound. */
export async function openPortMux(options: PortMuxOptions): Promise<PortMux> {
  const { grpc, onRequest, onUpgrade, tls, clearTextToo = false } = options;
  const httpServer = http.createServer(onRequest);
  // Disable the limit on the number of headers, because a request whose protocol upgrade is declined is then served as
  // an ordinary request, which needs all its headers. Their total size is still limited.
  httpServer.maxHeadersCount = 0;
  if (onUpgrade) {
    listenForUpgrades(httpServer, onUpgrade, (socket) => httpServer.emit('connection', socket));
  }
  const sockets = new Set<net.Socket>();
  /** Connections that were accepted before `serve` was called. */
  let waiting: net.Socket[] | undefined = [];

  const server = net.createServer({ noDelay: true }, (socket) => {
    sockets.add(socket);
    socket.once('close', () => sockets.delete(socket));
    socket.on('error', () => socket.destroy());
    socket.setTimeout(helloTimeoutMs, () => socket.destroy());
    if (waiting) waiting.push(socket);
    else greet(socket);
  });

  const connections = limitConnections(server, { name: options.flag, logger: tls?.logger });

  const serve = (socket: net.Socket, hello: Buffer): void => {
    if (grpc && hello.toString('latin1') === 'PRI') return grpc.accept(socket);
    if (!onRequest) return void socket.destroy();
    httpServer.emit('connection', socket);
    socket.resume();
  };
  const onSecure = (secured: TLSSocket): void => {
    if (secured.authorized) connections.trust(secured);
    if (grpc && secured.alpnProtocol === 'h2') return grpc.accept(secured);
    secured.setTimeout(helloTimeoutMs, () => secured.destroy());
    untilHello(secured, serve);
  };
  // List HTTP/1.1 first in ALPN, because non-gRPC requests are served only over HTTP/1.1. gRPC clients offer only h2,
  // so they still get h2.
  const protocols = [...(onRequest ? ['http/1.1'] : []), ...(grpc ? ['h2'] : [])];
  const secure = tls && createAcceptor(tls, { protocols, onSecure });
  const greet = (socket: net.Socket): void => {
    if (!secure) return untilHello(socket, serve);
    // Clear the timeout for the first bytes, because the TLS handshake has its own timeout.
    if (!clearTextToo) return secure(endHelloTimeout(socket));
    untilHello(socket, (_, hello) => (hello[0] === handshakeType ? secure(socket) : serve(socket, hello)));
  };
  await listen(server, options);
  const address = server.address();

  let closing: Promise<void> | undefined;
  const close = async (graceMs: number): Promise<void> => {
    const closed = new Promise<void>((resolve) => {
      server.close(() => resolve());
    });
    const grpcClosed = grpc?.close(graceMs);
    httpServer.closeIdleConnections();
    // Connections that are still waiting for `serve` will never be served, so close them without a grace period.
    for (const socket of waiting ?? []) socket.destroy();
    const ended = Promise.all([...sockets].map((socket) => new Promise((resolve) => socket.once('close', resolve))));
    let timer: NodeJS.Timeout | undefined;
    const grace = new Promise((resolve) => {
      timer = setTimeout(resolve, graceMs);
    });
    await Promise.race([ended, grace]);
    clearTimeout(timer);
    for (const socket of sockets) socket.destroy();
    httpServer.closeAllConnections();
    await Promise.all([grpcClosed, closed]);
  };
  return {
    port: address !== null && typeof address === 'object' ? address.port : undefined,
    serve() {
      for (const socket of waiting ?? []) greet(socket);
      waiting = undefined;
    },
    close: (graceMs) => (closing ??= close(graceMs)),
  };
}

/**
 * Waits for the first bytes of a connection, pushes them back onto the socket, and then calls `take` with the socket
 * and those bytes.
 */
function untilHello(socket: net.Socket, take: (socket: net.Socket, hello: Buffer) => void): void {
  const look = (): void => {
    const hello: unknown = socket.read(helloBytes);
    if (!Buffer.isBuffer(hello)) return;
    socket.off('readable', look);
    endHelloTimeout(socket);
    socket.pause();
    socket.unshift(hello);
    take(socket, hello);
  };
  socket.on('readable', look);
}

function endHelloTimeout(socket: net.Socket): net.Socket {
  return socket.setTimeout(0).removeAllListeners('timeout');
}
