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
import type { Http2ServerRequest, Http2ServerResponse } from 'node:http2';
import type { Socket } from 'node:net';
import { type Duplex, pipeline } from 'node:stream';
import { ingressProbeHeader } from '@flotilla/api';
import {
  type Clock,
  type Logger,
  errorCodeOf,
  joinSockets,
  errorMessageOf,
  limitInterimResponses,
} from '@flotilla/base';
import { type RequestTarget, requestTarget } from '../routes/request-target.ts';
import type { Destination } from '../routes/table.ts';
import { type Client, isLooping, requestHeaders, responseHeaders } from './headers.ts';
import { type ProxyTarget, createPodAgents } from './pod-connections.ts';
import { answerProbe } from './probe.ts';
import { relayBody } from './relay-body.ts';

type Request = IncomingMessage | Http2ServerRequest;
type Response = ServerResponse | Http2ServerResponse;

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

export interface HttpProxyOptions {
  /**
   * Routes a request to a backend, or returns undefined if no Ingress matches. Each request is routed only once, so
   * that a retry cannot reach another namespace that has taken over the host in the meantime.
   */
  find(destination: Destination): ListTargets | 'blocked' | undefined;
  readonly clock: Clock;
  readonly logger: Logger;
}

/** The parts of a client's request that are used to route it and to forward it to a pod. */
interface Forwarded {
  readonly destination: Destination;
  readonly method: string | undefined;
  /** The path with its query. */
  readonly path: string;
  /** The request headers for the pod, as a flat list of alternating names and values. */
  readonly headers: readonly string[];
}

/**
 * The result of one attempt to send a request to a pod. `isFinal` is true if the pod has received a request that is
 * unsafe to retry, so no other pod may be tried.
 */
type Attempt =
  | { readonly type: 'answered'; readonly answer: IncomingMessage }
  | { readonly type: 'malformed'; readonly reason: string }
  | { readonly type: 'failed'; readonly isFinal: boolean };

export function createHttpProxy({ find, clock, logger }: HttpProxyOptions): HttpProxy {
  const agents = createPodAgents(clock);

  const attempt = (upstream: ClientRequest, target: ProxyTarget, request: Request): Promise<Attempt> =>
    new Promise((resolve) => {
      let isGiven = false;
      upstream.on('socket', () => {
        isGiven = true;
        if (hasBody(request)) request.pipe(upstream);
        else upstream.end();
      });
      upstream.on('response', (answer) => resolve({ type: 'answered', answer }));
      upstream.on('error', (error) => {
        logger.debug('backend pod did not respond', {
          pod: `${target.host}:${target.port}`,
          reason: errorMessageOf(error),
        });
        const isOutdated = upstream.reusedSocket && mayRepeat(request);
        if (!isOutdated && errorCodeOf(error)?.startsWith('HPE_'))
          return resolve({ type: 'malformed', reason: error.message });
        resolve({ type: 'failed', isFinal: isGiven && !isOutdated });
      });
      // If a pod switches protocols although no upgrade was requested, Node emits neither `response` nor `error`, but
      // only `close`.
      upstream.on('close', () => resolve({ type: 'failed', isFinal: true }));
    });

  const serve = async (request: Request, response: Response): Promise<void> => {
    if (isLooping(request.headers)) return reject(response, 508, 'the Service leads back to the ingress controller');
    const forwarded = prepare(request);
    const listTargets = find(forwarded.destination);
    if (request.method === 'OPTIONS' && ingressProbeHeader in request.headers)
      return answerProbe(request.headers, response as ServerResponse, listTargets);
    if (!listTargets) return reject(response, 404, 'default backend - 404');
    if (listTargets === 'blocked') return reject(response, 503, 'the Ingress is blocked: see its Events');
    const targets = listTargets();
    if (targets.length === 0) return reject(response, 503, 'the Service has no ready endpoints');
    let upstream: ClientRequest | undefined;
    let hasClientLeft = false;
    response.on('close', () => {
      hasClientLeft = true;
      upstream?.destroy();
    });
    for (const target of inTwoRounds(targets, listTargets)) {
      upstream = open(agents.requests, target, forwarded);
      const outcome = await attempt(upstream, target, request);
      if (hasClientLeft) return;
      if (outcome.type === 'answered') return passBack(outcome.answer, response);
      if (outcome.type === 'malformed')
        return reject(response, 502, `the Service's response is not valid HTTP/1.1 (${outcome.reason})`);
      if (outcome.isFinal) break;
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
      const forwarded = prepare(request, ['connection', 'Upgrade', 'upgrade', request.headers.upgrade ?? '']);
      const listTargets = find(forwarded.destination);
      const openUpgrade: OpenRequest = (target) => open(agents.upgrades, target, forwarded);
      try {
        if (isLooping(request.headers)) endWith(socket, '508 Loop Detected');
        else if (listTargets === 'blocked') endWith(socket, '503 Service Unavailable');
        else if (listTargets) passUpgrade(openUpgrade, listTargets(), { socket, head });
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
      agents.requests.destroy();
      agents.upgrades.destroy();
    },
  };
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

/** @param more further headers for the pod, as names and values in one flat list */
function prepare(request: Request, more: readonly string[] = []): Forwarded {
  const { method, url = '/' } = request;
  const target = requestTarget(url);
  const client = clientOf(request, target);
  return {
    destination: { host: client.host.replace(/:[^:\]]*$/u, ''), path: target.path },
    method,
    path: target.path + target.query,
    headers: requestHeaders(request.headers, client).concat(framingOf(request), more),
  };
}

function open(
  agent: Agent,
  { host, port, dial, pool }: ProxyTarget,
  { method, path, headers }: Forwarded,
): ClientRequest {
  // Node passes these options to the agent, which reads the target's `dial` and `pool` from them.
  const options: ClientRequestArgs & ProxyTarget = { host, port, dial, pool, agent, method, path, headers };
  return limitInterimResponses(httpRequest(options));
}

function clientOf({ headers, socket }: Request, target: RequestTarget): Client {
  const { host = '' } = headers;
  const authority = headers[':authority'] ?? target.authority;
  return {
    address: socket.remoteAddress ?? '',
    host: typeof authority === 'string' ? authority : host,
    port: socket.localPort ?? 0,
    isSecure: 'encrypted' in socket,
  };
}

/**
 * The methods for which Node's HTTP client assumes that a request has no body. For all other methods, it uses chunked
 * encoding by default.
 */
const bodilessMethods = new Set(['GET', 'HEAD', 'DELETE', 'OPTIONS', 'TRACE', 'CONNECT']);

/**
 * Returns the name and value of the header that delimits the request's body: `content-length` or `transfer-encoding`.
 * Node adds no such header to a GET or a DELETE, and without it the pod would read the body as a second request.
 */
function framingOf(request: Request): readonly [name: string, value: string] | readonly [] {
  const { 'content-length': length, 'transfer-encoding': encoding } = request.headers;
  if (encoding === undefined && length !== undefined) return ['content-length', length];
  const isStreamed = 'stream' in request ? !request.stream.endAfterHeaders : encoding !== undefined;
  if (isStreamed) return ['transfer-encoding', 'chunked'];
  return bodilessMethods.has(request.method ?? '') ? [] : ['content-length', '0'];
}

/**
 * Returns true if a request may upgrade its connection. Upgrades to HTTP/2 are refused, because later requests in the
 * tunnel would bypass the Ingress rules. Upgrades with a body are refused, because the pod would wait for that body and
 * read it from another client's request.
 */
export function mayUpgrade(request: IncomingMessage): boolean {
  return !hasBody(request) && !/\bh2c?\b/iu.test(request.headers.upgrade ?? '');
}

/**
 * Returns true if a request is safe to retry: it has no body, and its method is idempotent (RFC 9110, section 9.2.2).
 * This matters because the pod may have processed the request before it closed the connection.
 */
function mayRepeat(request: Request): boolean {
  return !hasBody(request) && ['GET', 'HEAD', 'OPTIONS', 'TRACE', 'PUT', 'DELETE'].includes(request.method ?? '');
}

function hasBody(request: Request): boolean {
  const [name, value = '0'] = framingOf(request);
  return name === 'transfer-encoding' || Number(value) > 0;
}

function passBack(answer: IncomingMessage, response: Response): void {
  // The cast is safe: HTTP/1 and HTTP/2 responses accept the same arguments here, but have no common type.
  (response as ServerResponse).writeHead(answer.statusCode ?? 502, responseHeaders(answer.headers));
  answer.on('error', () => breakOff(response));
  relayBody(answer, response as ServerResponse);
}

/**
 * Aborts a response. It passes an error, because otherwise HTTP/2 would signal to the client that the response is
 * complete.
 */
function breakOff(response: Response): void {
  response.destroy(new Error('incomplete response from the backend'));
}

function reject(response: Response, status: number, text: string): void {
  (response as ServerResponse).writeHead(status, { 'content-type': 'text/plain' }).end(`${text}\n`);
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
