/**
 * This file has the functions with which the hub and the agent serve and forward HTTP/1.1 requests, including protocol
 * upgrades.
 */
import {
  type ClientRequest,
  type IncomingHttpHeaders,
  type IncomingMessage,
  type OutgoingHttpHeaders,
  type RequestOptions,
  type Server,
  ServerResponse,
} from 'node:http';
import { Agent, request as httpsRequest } from 'node:https';
import type { Socket } from 'node:net';
import { type Duplex, finished, pipeline } from 'node:stream';
import { ApiError, internalError, serviceUnavailable } from '@flotilla/api';
import { type KubeconfigOptions, authorizationHeader } from '@flotilla/api-client';
import { OperatingError, errorMessageOf } from '@flotilla/base';
import { sendJson } from '../clusters/json-http.ts';

export interface Exchange {
  readonly request: IncomingMessage;
  readonly response: ServerResponse;
  /** The protocol that the client wants to upgrade to, or undefined for a plain request. */
  readonly upgrade: string | undefined;
}

/**
 * Routes a server's plain requests and upgrade requests to one handler. An error from the handler is sent to the client
 * as a Kubernetes Status.
 */
export function serveExchanges(server: Server, handle: (exchange: Exchange) => Promise<void>): void {
  const run = (exchange: Exchange): void =>
    void handle(exchange).catch((error: unknown) => {
      const { code, status } = error instanceof ApiError ? error : internalError(error);
      if (exchange.response.headersSent) exchange.response.destroy();
      else sendJson(exchange.response, code, status);
    });
  server.on('request', (request, response) => run({ request, response, upgrade: undefined }));
  server.on('upgrade', (request: IncomingMessage, socket: Socket, head: Buffer) => {
    socket.on('error', () => socket.destroy());
    if (head.length > 0) socket.unshift(head);
    const response = new ServerResponse(request);
    response.shouldKeepAlive = false;
    try {
      response.assignSocket(socket);
    } catch {
      // `assignSocket` throws if the upgrade was pipelined after a request whose response is still being sent. Such a
      // connection is dropped.
      return void socket.destroy();
    }
    response.once('finish', () => socket.destroySoon());
    run({ request, response, upgrade: request.headers.upgrade });
  });
}

/** Sends a 101 Switching Protocols response, and returns the raw connection. */
export function switchProtocols({ request, response }: Exchange, headers: OutgoingHttpHeaders): Duplex {
  response.writeHead(101, { ...headers, connection: 'Upgrade' }).flushHeaders();
  response.detachSocket(request.socket);
  return request.socket;
}

export type Send = (
  options: Pick<RequestOptions, 'method' | 'path'> & { headers: OutgoingHttpHeaders },
) => ClientRequest;

export interface ApiSender {
  readonly send: Send;
  close(): void;
}

const connectTimeoutMs = 5_000;
const idleMs = 30_000;
/** How long one side of an upgraded connection may stay open after the other side has closed. */
const lingerMs = 300_000;

/**
 * Returns a sender for authenticated requests to one API server, over TLS with certificate verification.
 * @throws OperatingError `INVALID_SERVER` if the server URL is not HTTPS or there are no TLS settings
 */
export function apiSender({ server, tls, token }: KubeconfigOptions): ApiSender {
  if (!tls || !server.startsWith('https://'))
    throw new OperatingError(
      'INVALID_SERVER',
      `${server} must speak TLS, and needs a certificate authority to verify it`,
    );
  const { ca, cert, key, serverName } = tls;
  const agent = new Agent({
    ca,
    cert,
    key,
    ...(serverName && { servername: serverName }),
    keepAlive: true,
    timeout: idleMs,
  });
  return {
    send(options) {
      const headers = { ...options.headers, ...(token !== undefined && authorizationHeader(token)) };
      return httpsRequest(server, { ...options, headers, agent }).once('socket', (socket) => {
        if (!socket.connecting) return;
        // TCP keep-alive is enabled, because a watch would otherwise wait forever on a server that has lost power.
        socket.setKeepAlive(true, idleMs).setNoDelay();
        const timer = setTimeout(() => socket.destroy(new Error('connection timed out')), connectTimeoutMs);
        for (const event of ['secureConnect', 'close']) socket.once(event, () => clearTimeout(timer));
      });
    },
    close: () => agent.destroy(),
  };
}

export interface Answer {
  readonly response: IncomingMessage;
  /** The raw connection, if the server has switched protocols. */
  readonly connection?: Duplex;
}

export function awaitAnswer(call: ClientRequest): Promise<Answer> {
  return new Promise((resolve, reject) => {
    call.on('error', reject);
    call.once('response', (response) => resolve({ response }));
    call.once('upgrade', (response, connection, head) => {
      connection.on('error', () => connection.destroy());
      if (head.length > 0) connection.unshift(head);
      resolve({ response, connection });
    });
  });
}

/**
 * Matches the only headers that are forwarded between two clusters. Credentials, cookies, identity headers and
 * redirects are never forwarded.
 */
const crossing =
  /^(accept(-encoding)?|cache-control|content-(encoding|type)|etag|if-none-match|kubectl-.+|retry-after|sec-websocket-.+|user-agent|vary|warning|x-(accepted-)?stream-protocol-versions?)$/;
/**
 * Headers that are added to every response from a child cluster. They prevent a page from the child from running in the
 * parent's origin, which also serves the dashboard.
 */
const inert = { 'content-security-policy': 'sandbox', 'x-content-type-options': 'nosniff' };

function crossingHeaders({ headersDistinct }: IncomingMessage): OutgoingHttpHeaders {
  return Object.fromEntries(Object.entries(headersDistinct).filter(([name]) => crossing.test(name)));
}

/**
 * Returns the header that delimits a forwarded request's body. Without it, Node sends the body of a GET or DELETE
 * unframed, and the next server would parse that body as another request.
 */
function framingOf(headers: IncomingHttpHeaders): OutgoingHttpHeaders {
  if (headers['transfer-encoding'] !== undefined) return { 'transfer-encoding': 'chunked' };
  return { 'content-length': headers['content-length'] ?? 0 };
}

export interface NextHop {
  /** A description of the next hop, for error messages. */
  readonly name: string;
  readonly send: Send;
  readonly path: string;
  readonly headers: OutgoingHttpHeaders;
}

/**
 * Streams a request to the next hop, and streams the response back. For an upgrade request, the two connections are
 * joined only after a 101 response (see CVE-2018-1002105).
 * @throws ApiError ServiceUnavailable if the next hop is unreachable or sends an unexpected 1xx status
 */
export async function forwardToNextHop(exchange: Exchange, { name, send, path, headers }: NextHop): Promise<void> {
  const { request, response, upgrade } = exchange;
  const framing = upgrade === undefined ? framingOf(request.headers) : { connection: 'Upgrade', upgrade };
  const call = send({ method: request.method, path, headers: { ...crossingHeaders(request), ...framing, ...headers } });
  response.once('close', () => response.writableFinished || call.destroy());
  if (upgrade === undefined) request.pipe(call);
  else call.end();
  const { response: answer, connection } = await awaitAnswer(call).catch((error: unknown) => {
    throw serviceUnavailable(`error trying to reach ${name}: ${errorMessageOf(error)}`);
  });
  if (connection && upgrade !== undefined) {
    const client = switchProtocols(exchange, { ...crossingHeaders(answer), upgrade });
    passOn(client, connection);
    return passOn(connection, client);
  }
  const { statusCode = 0 } = answer;
  if (statusCode < 200) {
    (connection ?? answer).destroy();
    throw serviceUnavailable(`${name} answered with status ${statusCode}`);
  }
  response.writeHead(statusCode, { ...crossingHeaders(answer), ...inert }).flushHeaders();
  pipeline(answer, response, (error) => error && call.destroy());
}

/**
 * Pipes one side of an upgraded connection to the other. When `from` closes, `to` still receives all data that was
 * sent. `pipeline` is not used because it would drop the end of a command's output.
 */
function passOn(from: Duplex, to: Duplex): void {
  from.pipe(to);
  finished(from, () => {
    to.unpipe(from).resume().end();
    const timer = setTimeout(() => to.destroy(), lingerMs).unref();
    finished(to, () => clearTimeout(timer));
  });
}

/** The header in which a hub passes the name and groups of the requesting user to an agent or to another hub. */
const visitorHeader = 'x-flotilla-visitor';

export interface Visitor {
  /** The requesting user's name. Empty if the request has no `x-flotilla-visitor` header. */
  readonly user: string;
  readonly groups: string[];
}

export function visitorIn({ headersDistinct }: IncomingMessage): Visitor {
  const [user = '', ...groups] = (headersDistinct[visitorHeader]?.[0] ?? '').split(',').map(decodeURIComponent);
  return { user, groups };
}

export function impersonationHeaders({ user, groups }: Visitor): OutgoingHttpHeaders {
  return { [visitorHeader]: [user, ...groups].map(encodeURIComponent).join() };
}
