/** Opens the API server's TLS port, which serves REST over HTTP/2 or HTTP/1.1, and gRPC over HTTP/2. */
import type { IncomingHttpHeaders, IncomingMessage, Server as HttpServer, ServerResponse } from 'node:http';
import { type Server, createServer } from 'node:https';
import type { AddressInfo, Socket } from 'node:net';
import type { PeerCertificate, TLSSocket } from 'node:tls';
import { joinHostPort } from '@flotilla/api/urls';
import {
  type Logger,
  OperatingError,
  apiListenBacklog,
  limitConnections,
  errorMessageOf,
  systemClock,
  tlsHandshakeTimeoutMs,
} from '@flotilla/base';
import {
  type HttpHandler,
  type RpcServer,
  type UpgradeListener,
  listenForUpgrades,
  oneHandshake,
} from '@flotilla/wire';
import type { ArrivalPacer } from '../flow-control/pacing.ts';
import { connectionsTakenOver } from '../http/upgrade.ts';
import type { GroupMember, ProcessGroup } from '../processes/group.ts';
import { isWholeClientHello } from './client-hello.ts';
import { refuseMalformed } from './malformed-requests.ts';
import { streamsOverWebSockets } from './websocket.ts';

export interface SecurePortOptions {
  readonly bindAddress: string;
  /** The port to listen on. 0 picks a free port. */
  readonly port: number;
  /** The serving certificate, in PEM format. */
  readonly cert: string;
  readonly key: string;
  /** The CA bundles that verify client certificates, in PEM format. If empty, no client certificate is accepted. */
  readonly clientCas: readonly string[];
  /** Called for each connection before its first request. */
  readonly onConnection: (socket: TLSSocket) => void;
  /** Serves requests over HTTP/1.1. */
  readonly listener: HttpHandler;
  /**
   * Returns true for a path that an aggregated API server serves. Requests to such paths may upgrade to any protocol.
   */
  readonly isAggregated: (path: string) => boolean;
  /** Serves HTTP/2 connections, both REST and gRPC. */
  readonly http2: RpcServer;
  /** Decides when each TLS handshake begins. */
  readonly pacer: ArrivalPacer;
  readonly processes: ProcessGroup | undefined;
  readonly logger: Logger;
}

export interface SecurePort extends Pick<GroupMember, 'countConnections' | 'shedConnections'> {
  /** The address that the port listens on, as `host:port`. */
  readonly address: string;
  /**
   * Serves a connection that the API load balancer has accepted. Returns false and leaves the socket untouched if the
   * port is closing.
   */
  readonly accept: (socket: Socket, limits: { readonly maxPerClient?: number | undefined }) => boolean;
  /** Stops accepting connections, and closes the open ones within `graceMs`. */
  close(graceMs: number): Promise<void>;
}

/**
 * The HTTP/2 limits for connections without a verified client certificate. Anyone can open such a connection and leave
 * the responses on all its streams unread. kube-apiserver allows only 100 streams, but its clients open additional
 * connections, whereas a gRPC client puts all its watches on one connection.
 */
const limitsWithoutCertificate = { maxConcurrentStreams: 1000 };

/** How often a connection's certificate is checked again after it was rejected as expired or not yet valid. */
const validityCheckMs = 2_000;

/**
 * Starts listening on the API server's TLS port.
 * @throws OperatingError `LISTEN_FAILED` if the address cannot be bound.
 */
export async function openSecurePort(options: SecurePortOptions): Promise<SecurePort> {
  const server = createServer(
    {
      cert: options.cert,
      key: options.key,
      ...(options.clientCas.length > 0 && { ca: [...options.clientCas] }),
      requestCert: true,
      rejectUnauthorized: false,
      noDelay: true,
      // The same as for HTTP/2. The command of an exec is part of its URL.
      maxHeaderSize: 64 * 1024,
      minVersion: 'TLSv1.2',
      secureOptions: oneHandshake,
      handshakeTimeout: tlsHandshakeTimeoutMs,
      // The first protocol in this list that the client also offers is selected. An ALPN callback is avoided, because
      // before Node 20.20 a wrong result from that callback crashes the process.
      ALPNProtocols: ['h2', 'http/1.1'],
    },
    options.listener,
  );
  const { processes } = options;
  const limitsOfSockets = new WeakMap<Socket, number | undefined>();
  options.pacer.paceHandshakes(server, (socket, received) => {
    if (!processes?.handOver || !isWholeClientHello(received)) return false;
    return processes.handOver(socket, { received, maxPerClient: limitsOfSockets.get(socket) });
  });
  const connections = limitConnections(server, { name: 'API server', logger: options.logger });
  // Node's own listener assumes HTTP/1.1, so it gets only the connections that did not negotiate h2.
  const http1 = server.listeners('secureConnection') as ((this: HttpServer, socket: TLSSocket) => void)[];
  server.removeAllListeners('secureConnection');
  server.on('secureConnection', (socket: TLSSocket) => {
    options.onConnection(socket);
    if (socket.authorized) connections.trust(socket);
    // A failed verification leaves an error in OpenSSL's queue, which would fail the next read. `getPeerCertificate`
    // clears the queue.
    else closeOnceValid(socket, socket.getPeerCertificate());
    socket.on('error', (error) => options.logger.debug('a connection failed', { error: errorMessageOf(error) }));
    if (socket.alpnProtocol !== 'h2') for (const listener of http1) listener.call(server, socket);
    else options.http2.accept(socket, socket.authorized ? undefined : limitsWithoutCertificate);
  });
  const endKeepAlive = createKeepAliveEnder(server);
  const takeOver = connectionsTakenOver(options.listener, options.isAggregated);
  const stream = streamsOverWebSockets(options.listener);
  const upgrade: UpgradeListener = (request, ...rest) => {
    moveProtocolToken(request.headers);
    return takeOver(request, ...rest) || stream(request, ...rest);
  };
  listenForUpgrades(server, upgrade, (socket) => {
    server.emit('secureConnection', socket);
  });
  // Handle `Expect: 100-continue` in the listener, which sends `100 Continue` only when it reads the body. A rejected
  // client then never sends its body.
  server.on('checkContinue', options.listener);
  server.on('tlsClientError', (error) =>
    options.logger.debug('a TLS handshake failed', { error: errorMessageOf(error) }),
  );
  server.on('clientError', refuseMalformed);
  server.requestTimeout = 60_000;
  server.headersTimeout = 30_000;
  server.keepAliveTimeout = 75_000;
  // A worker doesn't listen, but Node enforces the timeouts only after this event.
  if (processes?.primary) server.emit('listening');
  let isOpen = true;

  return {
    address: processes?.primary?.address ?? (await listen(server, options)),
    accept(socket, { maxPerClient }) {
      if (!isOpen) return false;
      limitsOfSockets.set(socket, maxPerClient);
      connections.adopt(socket, { maxPerClient: maxPerClient && Math.ceil(maxPerClient / (processes?.size() ?? 1)) });
      return true;
    },
    countConnections: connections.count,
    shedConnections(protocols) {
      endKeepAlive();
      if (protocols === 'all') options.http2.shutDownConnections?.();
    },
    async close(graceMs) {
      isOpen = false;
      server.close();
      const drained = options.http2.close(graceMs);
      server.closeIdleConnections();
      const timer = setTimeout(() => connections.destroyAll(), graceMs);
      await Promise.all([connections.closed(), drained]);
      clearTimeout(timer);
    },
  };
}

/**
 * Closes a connection whose client certificate was rejected as expired or not yet valid, as soon as the clock is within
 * the certificate's validity period. A certificate is verified only in the handshake. A client that has connected while
 * this machine's clock was wrong would otherwise be answered with 401 for as long as it keeps its connection.
 */
function closeOnceValid(socket: TLSSocket, certificate: PeerCertificate): void {
  const reason = String(socket.authorizationError);
  if (reason !== 'CERT_NOT_YET_VALID' && reason !== 'CERT_HAS_EXPIRED') return;
  const [fromMs, toMs] = [Date.parse(certificate.valid_from), Date.parse(certificate.valid_to)];
  const isValid = (): boolean => fromMs <= systemClock.wallMs() && systemClock.wallMs() < toMs;
  // If the client certificate itself has not expired, the error refers to its CA. Reconnecting would not fix that, and
  // the client may be authenticating with a token, so keep the connection open.
  if (reason === 'CERT_HAS_EXPIRED' && isValid()) return;
  const timer = systemClock.every(validityCheckMs, () => void (isValid() && socket.destroy()), { unref: true });
  socket.once('close', () => timer.cancel());
}

/** Returns a function after whose call each open HTTP/1.1 connection ends with its next response. */
function createKeepAliveEnder(server: Server): () => void {
  let lasting = new WeakSet<Socket>();
  server.prependListener('secureConnection', (socket: TLSSocket) => lasting.add(socket));
  server.prependListener('request', ({ socket }: IncomingMessage, response: ServerResponse) => {
    if (!lasting.has(socket)) response.setHeader('connection', 'close');
  });
  return () => void (lasting = new WeakSet());
}

/** Resolves to the `host:port` that the server has bound. */
function listen(server: Server, { bindAddress, port }: SecurePortOptions): Promise<string> {
  return new Promise((resolve, reject) => {
    const onError = (error: Error): void => {
      reject(
        new OperatingError('LISTEN_FAILED', `cannot listen on ${bindAddress}:${port}: ${error.message}`, {
          cause: error,
        }),
      );
    };
    server.once('error', onError);
    server.listen(port, bindAddress, apiListenBacklog, () => {
      server.off('error', onError);
      const bound = server.address() as AddressInfo;
      resolve(joinHostPort({ host: bound.address, port: bound.port }));
    });
  });
}

const prefix = 'base64url.bearer.authorization.k8s.io.';

/**
 * Moves a bearer token from the WebSocket subprotocols to the `Authorization` header. Browsers pass the token as a
 * subprotocol because they cannot set that header on a WebSocket. If it stayed there, it would be forwarded to pods and
 * echoed in the response.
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
