/**
 * Test helpers that start HTTP and HTTPS servers on the loopback address, and a low-level client that sends requests
 * exactly as a test specifies them.
 */
import { once } from 'node:events';
import {
  type IncomingHttpHeaders,
  type IncomingMessage,
  type OutgoingHttpHeaders,
  type ServerResponse,
  request as httpRequest,
} from 'node:http';
import { createServer as createHttpsServer } from 'node:https';
import { type AddressInfo, type Server, type Socket, connect, createServer } from 'node:net';
import type { Duplex } from 'node:stream';
import { text } from 'node:stream/consumers';
import type { DeleteOptions, Status } from '@flotilla/api';
import type { PatchType, Transport } from '@flotilla/api-client';
import { makeCertificate } from '@flotilla/base/certificate';
import type { Test } from 'tap';
import { sendJson } from '../../dist/clusters/json-http.js';
import { type Exchange, type Send, awaitAnswer, serveExchanges } from '../../dist/tunnel/http.js';

/** Listens on a free port until the test ends, and returns `host:port`. */
export async function listen(t: Test, server: Server): Promise<string> {
  const sockets = new Set<Socket>();
  server.on('connection', (socket) => sockets.add(socket)).listen(0, '127.0.0.1');
  await once(server, 'listening');
  t.teardown(() => {
    server.close();
    for (const socket of sockets) socket.destroy();
  });
  return `127.0.0.1:${(server.address() as AddressInfo).port}`;
}

export const dial = (address: string): Socket => connect(Number(address.split(':')[1]), '127.0.0.1');

export async function socketPair(t: Test): Promise<readonly [Socket, Socket]> {
  const server = createServer();
  const near = dial(await listen(t, server));
  const [far] = (await once(server, 'connection')) as [Socket];
  for (const socket of [near, far]) socket.setNoDelay().on('error', () => socket.destroy());
  t.teardown(() => void near.destroy());
  return [near, far];
}

/** Resolves when the connection has closed, either gracefully or by a reset. */
export const closing = (socket: Duplex): Promise<unknown> =>
  new Promise((resolve) => void socket.once('close', resolve));

/** An address on which nothing listens, so that connections to it are refused. */
export const closedAddress = '127.0.0.1:1';

export interface Identity {
  /** The CA certificate in PEM format. It is the same as `cert`, which is self-signed. */
  readonly ca: string;
  readonly cert: string;
  readonly key: string;
}

/**
 * Returns a self-signed certificate that both servers and clients can use. Its only host name is
 * `kubernetes.default.svc`, which every API server's certificate has.
 */
export async function createIdentity(): Promise<Identity> {
  const { certificate, key } = await makeCertificate({
    subject: { commonName: 'test' },
    purpose: { type: 'peer', hosts: ['kubernetes.default.svc'] },
    notBefore: new Date(Date.now() - 60_000),
    notAfter: new Date(Date.now() + 86_400_000),
  });
  return { ca: certificate, cert: certificate, key };
}

/** Serves plain requests and upgrades over TLS, and returns `host:port`. */
export function serveHttps(
  t: Test,
  identity: Identity,
  handle: (exchange: Exchange) => Promise<void>,
): Promise<string> {
  const server = createHttpsServer({ ...identity, requestCert: true, rejectUnauthorized: false });
  serveExchanges(server, handle);
  return listen(t, server);
}

/** Returns a function that sends each plain HTTP request over a new connection created by `open`. */
export const sendOver =
  (open: () => Duplex): Send =>
  (options) =>
    httpRequest({ ...options, createConnection: open });

export interface Reply {
  readonly code: number;
  readonly headers: IncomingHttpHeaders;
  readonly body: string;
}

export interface Question {
  readonly method?: string;
  readonly headers?: OutgoingHttpHeaders;
  readonly body?: string | Buffer;
}

export async function ask(
  send: Send,
  path: string,
  { method = 'GET', headers = {}, body }: Question = {},
): Promise<Reply> {
  const length = body && !headers['transfer-encoding'] ? { 'content-length': Buffer.byteLength(body) } : {};
  const { response } = await awaitAnswer(send({ method, path, headers: { ...length, ...headers } }).end(body));
  return { code: response.statusCode ?? 0, headers: response.headers, body: await text(response) };
}

/** Formats an error response that contains a Kubernetes Status as `CODE MESSAGE`. */
export const describeStatus = ({ code, body }: Reply): string => `${code} ${(JSON.parse(body) as Status).message}`;

const restPath = /^\/(?:api|apis\/([^/]+))\/([^/]+)(?:\/namespaces\/([^/]+))?\/([^/]+)(?:\/([^/]+))?(?:\/([^/]+))?$/;

/**
 * Serves a Kubernetes REST API request from an in-memory API server.
 * @throws ApiError if the in-memory API server rejects the request
 */
export async function answerFromMemory(
  transport: Transport,
  request: IncomingMessage,
  response: ServerResponse,
): Promise<void> {
  const { pathname, searchParams } = new URL(request.url ?? '', 'https://parent');
  if (pathname === '/api' || pathname === '/apis')
    return sendJson(response, 200, (await transport.discover({}))[pathname === '/api' ? 0 : 1]);
  const [, group = '', version = '', namespace, resource = '', name, subresource] = restPath.exec(pathname) ?? [];
  const ref = { group, version, resource, namespace, name, subresource };
  const query = Object.fromEntries(searchParams);
  const body: unknown = JSON.parse((await text(request)) || '{}');
  if (query['watch'])
    return streamWatch(response, (signal) =>
      transport.watch(ref, { resourceVersion: query['resourceVersion'], signal }),
    );
  const list = async () => {
    const { items, resourceVersion } = await transport.list(ref, {});
    return { metadata: { resourceVersion }, items };
  };
  const options = { fieldManager: query['fieldManager'] };
  const verbs: Record<string, () => Promise<unknown>> = {
    GET: () => (name ? transport.get(ref, {}) : list()),
    POST: () => transport.create(ref, body, options),
    PUT: () => transport.update(ref, body, options),
    PATCH: () => transport.patch(ref, { type: request.headers['content-type'] as PatchType, body }, options),
    DELETE: () => transport.delete(ref, body as DeleteOptions, options),
  };
  sendJson(response, 200, await verbs[request.method ?? '']?.());
}

async function streamWatch(
  response: ServerResponse,
  watch: (signal: AbortSignal) => AsyncIterable<unknown>,
): Promise<void> {
  const closed = new AbortController();
  response
    .once('close', () => closed.abort())
    .writeHead(200)
    .flushHeaders();
  for await (const event of watch(closed.signal)) response.write(`${JSON.stringify(event)}\n`);
}
