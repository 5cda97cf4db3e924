/**
 * Serves a component's health and metrics, over HTTPS with delegated authorization or over plain HTTP. Most of these
 * servers are never asked, so there is only a listening socket until the first connection.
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

/** Without either, clients need a token. */
export interface TrustedClients {
  /** PEM: verifies client certificates. */
  readonly clientCa?: string | undefined;
  readonly frontProxy?: FrontProxySettings | undefined;
}

export interface SecureServing {
  /** Called at the first connection, and after a change of `trusted`. */
  keyPair(): Promise<KeyPair>;
  /** Called for each connection. */
  trusted(): TrustedClients;
  readonly access: DelegatedAccess;
}

export interface MetricsServerOptions {
  readonly host: string;
  /** 0 picks a free port. */
  readonly port: number;
  readonly endpoints: ReadonlyMap<string, Endpoint>;
  /** Undefined: plain HTTP, open to all. */
  readonly secure: SecureServing | undefined;
  readonly logger: Logger;
}

export interface MetricsServer {
  readonly port: number;
  close(): Promise<void>;
}

/** Longer than the usual scrape intervals, so that Prometheus keeps its connection. */
const idleMs = 90_000;

/** @throws Node's own listen errors, e.g. code `EADDRINUSE` */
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
        // A TLS server reads through a socket of its own.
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
    // Without a CA of its own, Node would verify clients against the public ones.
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
  // Every user may get some paths of the API server, such as `/api/*`. That must not count here.
  const reviewed = endpoint ? path : '/metrics';
  const rejection =
    secure && endpoint?.isPublic !== true
      ? await rejectionOf({ access: secure.access, proxies }, request, reviewed)
      : undefined;
  return rejection ?? endpoint?.respond() ?? { code: 404, text: '404 page not found' };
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
  // Anonymous requests are not reviewed: anybody could keep the API server busy with them.
  if (user !== anonymousUser && (await access.allows(user, { nonResourceAttributes: { verb, path } })))
    return undefined;
  return { code: 403, text: `forbidden: User "${user.username}" cannot ${verb} path "${path}"` };
}
