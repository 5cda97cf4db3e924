/**
 * Streams requests to pods, and their responses back to clients. If a pod does not accept the connection, the request
 * goes to the next pod. If a pod closes a reused keep-alive connection, an idempotent request without a body is
 * retried.
 */
import {
  type Agent,
  type ClientRequest,
  type ClientRequestArgs,
  type IncomingMessage,
  type ServerResponse,
  request as httpRequest,
} from 'node:http';
import type { Socket } from 'node:net';
import { unescape } from 'node:querystring';
import { type Duplex, pipeline } from 'node:stream';
import { ingressProbeHeader } from '@flotilla/api';
import { type Clock, type Logger, joinSockets, errorMessageOf, limitInterimResponses } from '@flotilla/base';
import { joinQueries } from '../routes/rewrite.ts';
import type { Destination } from '../routes/table.ts';
import { type Client, isLooping, serverName } from './headers.ts';
import { Http1Exchange, encodeRequestHead } from './http1-exchange.ts';
import { createHttp2Backends, usesHttp2 } from './http2-backends.ts';
import { type Forwarded, type Request, type Response, breakOff, hasBody, isMalformed, prepare } from './messages.ts';
import { type ProxyTarget, createPodConnections, createUpgradeAgent } from './pod-connections.ts';
import { answerProbe } from './probe.ts';

export interface HttpProxy {
  serve(request: Request, response: Response): void;
  /**
   * Forwards a protocol upgrade request, such as for a WebSocket.
   * @returns false if the upgrade is not allowed, in which case the request has not been handled
   */
  upgrade(request: IncomingMessage, socket: Duplex, head: Buffer): boolean;
  close(): void;
}

/** Returns the current endpoints of one backend, in the order in which to try them. */
type ListTargets = () => readonly ProxyTarget[];

/** Sends the client to the same path and query at another origin. */
interface Redirect {
  readonly origin: string;
}

/** Sends the request to a backend under another path, or with a limit on its body. */
interface Forwarding extends Pick<Forwarded, 'maxBodyBytes'> {
  readonly listTargets: ListTargets;
  readonly rewritten?: { readonly path: string; readonly query: string | undefined } | undefined;
}

export interface HttpProxyOptions {
  /**
   * Routes a request to a backend, or returns undefined if no Ingress matches. Each request is routed only once, so
   * that a retry cannot reach another namespace that has taken over the host in the meantime.
   */
  find(
    destination: Destination,
    client: Client,
  ): ListTargets | Forwarding | Redirect | 'blocked' | 'malformed' | undefined;
  readonly clock: Clock;
  readonly logger: Logger;
}

const protocolHint = 'if it speaks gRPC or TLS, set the appProtocol of its port';

export function createHttpProxy({ find, clock, logger }: HttpProxyOptions): HttpProxy {
  const connections = createPodConnections(clock);
  const upgrades = createUpgradeAgent(clock);
  const http2 = createHttp2Backends({ clock, logger });
  const logFailure = ({ host, port }: ProxyTarget, reason: string): void =>
    logger.debug('backend pod did not respond', { pod: `${host}:${port}`, reason });
  const connect = (target: ProxyTarget) =>
    connections.connect(target).catch((error: unknown) => logFailure(target, errorMessageOf(error)));

  const serve = async (request: Request, response: Response): Promise<void> => {
    if (isLooping(request.headers)) return reject(response, 508, 'the Service leads back to the ingress controller');
    const probe = request.method === 'OPTIONS' ? request.headers[ingressProbeHeader] : undefined;
    const isProbe = probe !== undefined;
    const { forwarded, route } = routeRequest(find, prepare(request), probe);
    if (route === 'malformed') return reject(response, 400, 'the host or the path is malformed');
    if (typeof route === 'object') return redirect(response, route.origin + forwarded.path);
    if (isProbe) return answerProbe(request.headers, response as ServerResponse, route);
    if (!route) return reject(response, 404, 'default backend - 404');
    if (route === 'blocked') return reject(response, 503, 'the Ingress is blocked: see its Events');
    if (Number(request.headers['content-length']) > (forwarded.maxBodyBytes ?? Infinity)) return rejectBody(response);
    const targets = route();
    if (targets.length === 0) return reject(response, 503, 'the Service has no ready endpoints');
    let exchange: Http1Exchange | undefined;
    let hasClientLeft = false;
    response.on('close', () => {
      hasClientLeft = true;
      exchange?.abort('the client has left');
    });
    for (const target of inTwoRounds(targets, route)) {
      if (usesHttp2(target, request)) {
        const outcome = await http2.forward(target, { request, response, forwarded });
        if (hasClientLeft || outcome === 'answered') return;
        if (outcome === 'too-large') return rejectBody(response);
        if (outcome === 'failed') break;
        if (outcome === 'retriable') continue;
      }
      const head = encodeRequestHead(forwarded);
      const connection = connections.takeIdle(target) ?? (await connect(target));
      if (hasClientLeft) return connection?.release({ isReusable: true });
      if (!connection) continue;
      exchange = new Http1Exchange(connection, head, request, response);
      const attempt = await exchange.attempt;
      if (hasClientLeft || attempt.type === 'answered') return;
      if (attempt.type === 'too-large') return rejectBody(response);
      logFailure(target, attempt.reason);
      if (attempt.type === 'malformed')
        return reject(
          response,
          502,
          `the Service's response is not valid HTTP/1.1 (${attempt.reason}); ${protocolHint}`,
        );
      if (attempt.type === 'failed') break;
    }
    reject(response, 502, 'the Service did not respond');
  };

  return {
    serve(request, response) {
      request.on('error', () => response.destroy());
      // Node throws if it cannot write part of a message, such as a status or a path that is valid only in the other
      // HTTP version.
      serve(request, response).catch((error: unknown) => {
        logger.debug('failed to proxy a request', { reason: errorMessageOf(error) });
        breakOff(response);
      });
    },
    upgrade(request, socket, head) {
      if (!mayUpgrade(request)) return false;
      socket.on('error', () => socket.destroy());
      const prepared = prepare(request, ['connection', 'Upgrade', 'upgrade', request.headers.upgrade ?? '']);
      const { forwarded, route } = routeRequest(find, prepared);
      const openUpgrade: OpenRequest = (target) => open(upgrades, target, forwarded);
      try {
        if (isLooping(request.headers)) endWith(socket, '508 Loop Detected');
        else if (route === 'malformed') endWith(socket, '400 Bad Request');
        else if (route === 'blocked') endWith(socket, '503 Service Unavailable');
        else if (typeof route === 'object')
          endWith(socket, `308 Permanent Redirect\r\nlocation: ${route.origin}${forwarded.path}`);
        else if (route) passUpgrade(openUpgrade, route(), { socket, head });
        else endWith(socket, '404 Not Found');
      } catch (error) {
        // Older versions of Node accept some paths, such as one with a tab, in an incoming request but throw for them
        // in an outgoing request.
        logger.debug('failed to proxy a request', { reason: errorMessageOf(error) });
        endWith(socket, '400 Bad Request');
      }
      return true;
    },
    close() {
      connections.close();
      upgrades.destroy();
      http2.close();
    },
  };
}

/** @param probe the value of `ingressProbeHeader`, if the request is a probe */
function routeRequest(find: HttpProxyOptions['find'], forwarded: Forwarded, probe?: string | string[]) {
  const { destination, client, path } = forwarded;
  if (probe === undefined && isMalformed(forwarded)) return { forwarded, route: 'malformed' as const };
  const probedRegex = /^connect (.*)/su.exec(String(probe))?.[1];
  // A probe asks about the backend, so it is routed as if it had followed a redirect to HTTPS.
  const route =
    probe === undefined
      ? find(destination, client)
      : find(
          { ...destination, ...(probedRegex && { probedRegex: unescape(probedRegex) }) },
          { ...client, isSecure: true },
        );
  if (typeof route !== 'object' || 'origin' in route) return { forwarded, route };
  const { listTargets, rewritten, maxBodyBytes } = route;
  const sent = rewritten ? rewritten.path + joinQueries(rewritten.query, path.slice(destination.path.length)) : path;
  return { forwarded: { ...forwarded, path: sent, maxBodyBytes }, route: listTargets };
}

interface Upgrade {
  readonly socket: Duplex;
  /** The bytes that the client has already sent after the request. */
  readonly head: Buffer;
}

/**
 * Yields the targets to try for a request, in two rounds, because the first attempt at each endpoint may fail on a
 * keep-alive connection that the pod has closed. The targets are looked up again for the second round, because pods may
 * have been replaced during the first round, and a connection to a removed pod fails only after a timeout.
 */
function* inTwoRounds(targets: readonly ProxyTarget[], listTargets: ListTargets): Generator<ProxyTarget> {
  yield* targets;
  yield* listTargets();
}

function endWith(socket: Duplex, status: string): void {
  socket.end(`HTTP/1.1 ${status}\r\nconnection: close\r\n\r\n`, () => socket.destroy());
}

function open(
  agent: Agent,
  { host, port, dial, pool, backendProtocol }: ProxyTarget,
  { method, path, headers }: Forwarded,
): ClientRequest {
  // Node passes these options to the agent, which reads the target from them.
  const options: ClientRequestArgs & ProxyTarget = {
    host,
    port,
    dial,
    pool,
    backendProtocol,
    agent,
    method,
    path,
    headers,
  };
  return limitInterimResponses(httpRequest(options));
}

/**
 * Returns true if a request may upgrade its connection. Upgrades to HTTP/2 are refused, because later requests in the
 * tunnel would bypass the Ingress rules. Upgrades with a body are refused, because the pod would wait for that body and
 * read it from another client's request.
 */
export function mayUpgrade(request: IncomingMessage): boolean {
  return !hasBody(request) && !/\bh2c?\b/iu.test(request.headers.upgrade ?? '');
}

function redirect(response: Response, location: string): void {
  (response as ServerResponse).writeHead(308, { location, server: serverName }).end();
}

function reject(response: Response, status: number, text: string): void {
  (response as ServerResponse).writeHead(status, { 'content-type': 'text/plain', server: serverName }).end(`${text}\n`);
}

function rejectBody(response: Response): void {
  reject(response, 413, 'the request body is larger than the Ingress allows');
}

/**
 * Serializes the status line and headers of a pod's response. `transfer-encoding` is dropped, and the headers in `more`
 * replace those of the same name.
 */
function headOf(
  { statusCode, statusMessage, rawHeaders }: IncomingMessage,
  more: Readonly<Record<string, string>> = {},
): string {
  const lines = [`HTTP/1.1 ${statusCode} ${statusMessage}`];
  for (let i = 0; i < rawHeaders.length; i += 2) {
    const name = rawHeaders[i] ?? '';
    if (name.toLowerCase() in more || name.toLowerCase() === 'transfer-encoding') continue;
    lines.push(`${name}: ${rawHeaders[i + 1]}`);
  }
  return [...lines, ...Object.entries(more).map(([name, value]) => `${name}: ${value}`), '', ''].join('\r\n');
}

type OpenRequest = (target: ProxyTarget) => ClientRequest;

/**
 * Forwards an upgrade request to the first target that responds. If the target accepts the upgrade, it pipes the two
 * connections into each other.
 */
function passUpgrade(open: OpenRequest, [target, ...others]: readonly ProxyTarget[], upgrade: Upgrade): void {
  const { socket, head } = upgrade;
  if (!target) return endWith(socket, '502 Bad Gateway');
  const upstream = open(target);
  let isAnswered = false;
  const abandon = (): void => void upstream.destroy();
  socket.once('close', abandon);
  upstream.once('upgrade', (answer, other: Socket, otherHead: Buffer) => {
    socket.write(headOf(answer));
    socket.write(otherHead);
    other.write(head);
    // Node types a server's connection only as a Duplex, but it is a Socket here.
    joinSockets(socket as Socket, other);
  });
  upstream.once('response', (answer) => {
    socket.write(headOf(answer, { connection: 'close' }));
    // Destroy the socket after the response, because the client might never close its side.
    pipeline(answer, socket, () => socket.destroy());
    isAnswered = true;
  });
  upstream.on('error', () => {
    socket.removeListener('close', abandon);
    if (!socket.destroyed && !isAnswered) passUpgrade(open, others, upgrade);
  });
  upstream.end();
}
