/**
 * Serves a component's health and metrics, over HTTPS with delegated authorization or over plain HTTP. Most of these
 * servers never receive a request, so at first only a listening socket is opened, and the HTTP server is created on the
 * first connection.
 */
import { once } from 'node:events';
import { type IncomingMessage, type RequestListener, type Server, createServer as createHttpServer } from 'node:http';
import { createServer as createHttpsServer } from 'node:https';
import { type AddressInfo, createServer } from 'node:net';
import type { TLSSocket } from 'node:tls';
import { deepEqual } from '@flotilla/api';
import { type Logger, limitConnections, errorMessageOf, tlsHandshakeTimeoutMs } from '@flotilla/base';
import type { KeyPair } from '@flotilla/base/certificate';
import type { Endpoint, PlainResponse } from '@flotilla/base/metrics';
import { type FrontProxies, type FrontProxySettings, frontProxies, oneHandshake } from '@flotilla/wire';
import { type DelegatedAccess, anonymousUser } from './delegated-access.ts';

/**
 * The ways in which clients may authenticate with a certificate. If neither field is set, clients need a bearer token.
 */
export interface TrustedClients {
  /** The CA that verifies client certificates, in PEM format. */
  readonly clientCa?: string | undefined;
  readonly frontProxy?: FrontProxySettings | undefined;
}

export interface SecureServing {
  /**
   * Returns the serving certificate and key. It is called on the first connection, and again whenever the result of
   * `trusted` changes.
   */
  keyPair(): Promise<KeyPair>;
  /** Returns the CAs that are currently trusted to sign client certificates. It is called for each connection. */
  trusted(): TrustedClients;
  readonly access: DelegatedAccess;
}

export interface MetricsServerOptions {
  readonly host: string;
  /** The port to listen on. 0 picks a free port. */
  readonly port: number;
  readonly endpoints: ReadonlyMap<string, Endpoint>;
  /** The TLS and authorization settings. If this is undefined, the server uses plain HTTP without authentication. */
  readonly secure: SecureServing | undefined;
  readonly logger: Logger;
}

interface MetricsServer {
  readonly port: number;
  close(): Promise<void>;
}

/**
 * The timeout for idle connections. It is longer than the usual scrape intervals, so that Prometheus can reuse its
 * connection.
 */
const idleMs = 90_000;

/**
 * Starts listening for health and metrics requests.
 * @throws Error from Node.js if listening fails, e.g. with code `EADDRINUSE`
 */
export async function startMetricsServer(options: MetricsServerOptions): Promise<MetricsServer> {
  const { host, port, logger } = options;
  let http: { readonly trusted: TrustedClients | undefined; readonly server: Promise<Server> } | undefined;
  const listener = createServer({ pauseOnConnect: true }, (socket) => {
    socket.on('error', () => socket.destroy());
    const trusted = options.secure?.trusted();
    if (!http || !deepEqual(http.trusted, trusted)) http = { trusted, server: httpServer(options, trusted) };
    http.server.then(
      (server) => {
        if (socket.destroyed) return;
        server.emit('connection', socket);
        // Only a plain HTTP connection has to be resumed here. A TLS server wraps the socket in a TLSSocket, which
        // starts reading by itself.
        if (!options.secure) socket.resume();
      },
      (error: unknown) => {
        logger.error('failed to set up the metrics server', { reason: errorMessageOf(error) });
        socket.destroy();
      },
    );
  });
  const connections = limitConnections(listener, { name: 'metrics', logger });
  await once(listener.listen(port, host), 'listening');
  return {
    port: (listener.address() as AddressInfo).port,
    async close() {
      const closed = once(listener.close(), 'close');
      connections.destroyAll();
      await closed;
    },
  };
}

async function httpServer(options: MetricsServerOptions, trusted: TrustedClients = {}): Promise<Server> {
  const { clientCa, frontProxy } = trusted;
  const proxies = frontProxy && frontProxies(frontProxy, clientCa);
  const handle: RequestListener = (request, response) =>
    void respond(options, request, proxies)
      .catch((error: unknown): PlainResponse => ({ code: 500, text: errorMessageOf(error) }))
      .then(({ code, text, type = 'text/plain; charset=utf-8' }) =>
        response.writeHead(code, { 'content-type': type }).end(text),
      );
  const { secure } = options;
  if (!secure) return createHttpServer({ keepAliveTimeout: idleMs }, handle).setTimeout(idleMs);
  const { certificate: cert, key } = await secure.keyPair();
  const ca = [clientCa, frontProxy?.ca].filter((one) => one !== undefined);
  const tls = {
    cert,
    key,
    ca,
    // Client certificates are requested only if a CA is configured. Otherwise Node.js would verify them against the
    // public root CAs.
    requestCert: ca.length > 0,
    rejectUnauthorized: false,
    minVersion: 'TLSv1.2',
    secureOptions: oneHandshake,
    handshakeTimeout: tlsHandshakeTimeoutMs,
  } as const;
  return createHttpsServer({ ...tls, keepAliveTimeout: idleMs }, handle)
    .prependListener('secureConnection', (socket: TLSSocket) => proxies?.onConnection(socket))
    .setTimeout(idleMs);
}

async function respond(
  { endpoints, secure }: MetricsServerOptions,
  request: IncomingMessage,
  proxies: FrontProxies | undefined,
): Promise<PlainResponse> {
  const [path = ''] = (request.url ?? '').split('?', 1);
  const endpoint = endpoints.get(path);
  // An unknown path is authorized as if it were `/metrics`. RBAC lets every user get some API server paths, such as
  // `/api/*`, and that permission must not grant access to this server.
  const reviewed = endpoint ? path : '/metrics';
  const rejection =
    secure && endpoint?.isPublic !== true
      ? await rejectionOf({ access: secure.access, proxies }, request, reviewed)
      : undefined;
  return rejection ?? endpoint?.respond(request.headers.accept) ?? { code: 404, text: '404 page not found' };
}

async function rejectionOf(
  { access, proxies }: { readonly access: DelegatedAccess; readonly proxies: FrontProxies | undefined },
  request: IncomingMessage,
  path: string,
): Promise<PlainResponse | undefined> {
  const proxied = proxies?.userOf(request);
  const user = proxied ? { ...proxied, username: proxied.name } : await access.authenticate(request);
  if (!user) return { code: 401, text: 'Unauthorized' };
  const verb = (request.method ?? '').toLowerCase();
  // Anonymous requests are rejected without a SubjectAccessReview. Otherwise anyone could use them to flood the API
  // server with reviews.
  if (user !== anonymousUser && (await access.allows(user, { nonResourceAttributes: { verb, path } })))
    return undefined;
  return { code: 403, text: `forbidden: User "${user.username}" cannot ${verb} path "${path}"` };
}
