/**
 * Proxies a request to a backend server, streaming both the request and the response. After a protocol upgrade, it
 * pipes the client's and the backend's connections together.
 */
import { type ClientRequest, type IncomingHttpHeaders, type RequestOptions, request as httpRequest } from 'node:http';
import { request as httpsRequest } from 'node:https';
import { type Duplex, Readable } from 'node:stream';
import { finished, pipeline } from 'node:stream/promises';
import { serviceUnavailable } from '@flotilla/api';
import { countSpentBytes, errorMessageOf } from '@flotilla/base';
import { sendRequest } from '../egress/send-request.ts';
import type { Exchange, Headers, StreamAnswer } from '../http/exchange.ts';
import { isTakenOver } from '../http/upgrade.ts';

export interface Destination extends Omit<RequestOptions, 'headers'> {
  readonly scheme: 'http' | 'https';
  readonly path: string;
  readonly headers?: Headers;
  /**
   * Returns true if the backend trusts this header as coming from the API server. A client's header with that name is
   * not forwarded.
   */
  readonly isIdentityHeader?: (header: string) => boolean;
  /**
   * If true, a redirect from the backend is rejected for every request. Default: redirects are rejected only for
   * upgrade requests.
   */
  readonly rejectsRedirects?: boolean;
}

/**
 * The headers that are not forwarded: hop-by-hop headers (RFC 9110, section 7.6.1), and the client's credential for
 * this server.
 */
const ownHeaders = new Set([
  'connection',
  'keep-alive',
  'proxy-authenticate',
  'proxy-authorization',
  'proxy-connection',
  'te',
  'trailer',
  'transfer-encoding',
  'upgrade',
  'authorization',
  'host',
  'expect',
]);

/**
 * Matches the impersonation and front proxy identity headers. A client's headers with these names are never forwarded.
 */
const userHeader = /^(impersonate-|x-remote-(user|uid|group|extra-))/;

/**
 * Proxies a request to a backend and returns the backend's streaming response.
 * @throws ApiError ServiceUnavailable if the backend cannot be reached or sends a redirect that is not permitted.
 */
export async function forwardRequest(exchange: Exchange, destination: Destination): Promise<StreamAnswer> {
  const { request, method, signal } = exchange;
  const isUpgrade = isTakenOver(request);
  const { scheme, headers, isIdentityHeader, rejectsRedirects = false, ...options } = destination;
  const open = (): ClientRequest =>
    (scheme === 'https' ? httpsRequest : httpRequest)({
      ...options,
      method,
      signal,
      headers: {
        ...passedOn(request.headers, isIdentityHeader),
        ...headers,
        ...(isUpgrade && { connection: 'Upgrade', upgrade: request.headers.upgrade }),
      },
    });
  const writeBody = (call: ClientRequest): void => {
    if (isUpgrade) {
      // No body is sent with an upgrade, so reset `Content-Length`. Otherwise the backend would read the next request
      // on this connection as the body.
      if (call.hasHeader('content-length')) call.setHeader('content-length', 0);
      call.end();
    } else pipeline(Readable.from(framedBody(request, call)), call).catch((error: Error) => call.destroy(error));
  };
  const { response, connection } = await sendRequest(open, writeBody).catch(unreachable);
  const { statusCode = 502 } = response;
  const mayNotLeadAway = isUpgrade || (rejectsRedirects && response.headers.location !== undefined);
  if (mayNotLeadAway && statusCode >= 300 && statusCode < 400) {
    // Reject the redirect, because a client that followed it would send its credential to any host that the backend
    // chooses (CVE-2020-8559, CVE-2022-3172).
    response.destroy();
    throw serviceUnavailable('the backend attempted to redirect this request, which is not permitted');
  }
  if (!connection) return { code: statusCode, headers: passedOn(response.headers), chunks: readChunks(response) };
  // Use `pipe`, because `pipeline` would destroy the client's socket as soon as the backend closes, while the last
  // output is still queued.
  const { socket } = request;
  socket.pipe(connection).on('error', () => connection.destroy());
  socket.on('data', ({ length }: Buffer) => countSpentBytes(length));
  finished(socket, { writable: false }).catch(() => connection.destroy());
  socket.once('finish', () => socket.destroy());
  const upgraded = { connection: 'Upgrade', upgrade: response.headers.upgrade ?? '' };
  return { code: 101, headers: { ...passedOn(response.headers), ...upgraded }, chunks: readChunks(connection) };
}

/**
 * Yields the request body, and switches to chunked encoding if its length is unknown. For GET and DELETE, Node.js would
 * send such a body without framing. The backend would then parse it as another request from the API server, with
 * identity headers that the client chose.
 */
async function* framedBody(body: Exchange['request'], call: ClientRequest): AsyncGenerator<unknown, void> {
  for await (const chunk of body) {
    if (!call.headersSent && !call.hasHeader('content-length')) call.setHeader('transfer-encoding', 'chunked');
    yield chunk;
  }
}

/**
 * Sends an upgrade request to a backend and returns the upgraded connection, or undefined if the backend refuses the
 * upgrade.
 * @throws ApiError ServiceUnavailable if the backend cannot be reached.
 */
export async function upgradedConnection({ scheme, headers, ...options }: Destination): Promise<Duplex | undefined> {
  const send = scheme === 'https' ? httpsRequest : httpRequest;
  const open = (): ClientRequest =>
    send({ ...options, method: 'POST', headers: { ...headers, connection: 'Upgrade' } });
  const { response, connection } = await sendRequest(open).catch(unreachable);
  if (!connection) response.destroy();
  return connection;
}

function unreachable(error: unknown): never {
  throw serviceUnavailable(`error trying to reach service: ${errorMessageOf(error)}`);
}

function passedOn(headers: IncomingHttpHeaders, isIdentityHeader?: Destination['isIdentityHeader']): Headers {
  return Object.fromEntries(
    Object.entries(headers).flatMap(([name, value]) =>
      value === undefined || ownHeaders.has(name) || userHeader.test(name) || isIdentityHeader?.(name) === true
        ? []
        : [[name, value] as const],
    ),
  );
}

export async function* readChunks(stream: Readable): AsyncGenerator<readonly Buffer[], void> {
  try {
    for await (const chunk of stream as AsyncIterable<Buffer>) {
      countSpentBytes(chunk.length);
      yield [chunk];
    }
  } catch (error) {
    // A destroyed stream is not an error here. Either the client has disconnected, or the backend's response broke off
    // and the client sees its connection end.
    if (!stream.destroyed) throw error;
  }
}
