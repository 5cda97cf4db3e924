/** Forwards a request to another server, and its answer to the client, as streams. If the protocol changes, it joins both connections. */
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
  /** Whether the other server trusts this header as coming from us. A client's header of that name is not forwarded. */
  readonly isBelieved?: (header: string) => boolean;
  /** Default: only a request for another protocol may not be redirected. */
  readonly rejectsRedirects?: boolean;
}

/** The headers that are not forwarded: those of one connection (RFC 9110, section 7.6.1), and the client's credential for this server. */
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

/** Headers that say to this server who calls, or as whom. */
const userHeader = /^(impersonate-|x-remote-(user|uid|group|extra-))/;

/** @throws ApiError ServiceUnavailable when the server can't be asked */
export async function forwardRequest(exchange: Exchange, destination: Destination): Promise<StreamAnswer> {
  const { request, method, signal } = exchange;
  const isUpgrade = isTakenOver(request);
  const { scheme, headers, isBelieved, rejectsRedirects = false, ...options } = destination;
  const open = (): ClientRequest =>
    (scheme === 'https' ? httpsRequest : httpRequest)({
      ...options,
      method,
      signal,
      headers: {
        ...passedOn(request.headers, isBelieved),
        ...headers,
        ...(isUpgrade && { connection: 'Upgrade', upgrade: request.headers.upgrade }),
      },
    });
  const writeBody = (call: ClientRequest): void => {
    if (isUpgrade) {
      // No body follows, so the other server would take the next request on this connection for it.
      if (call.hasHeader('content-length')) call.setHeader('content-length', 0);
      call.end();
    } else pipeline(Readable.from(framedBody(request, call)), call).catch((error: Error) => call.destroy(error));
  };
  const { response, connection } = await sendRequest(open, writeBody).catch(unreachable);
  const { statusCode = 502 } = response;
  const mayNotLeadAway = isUpgrade || (rejectsRedirects && response.headers.location !== undefined);
  if (mayNotLeadAway && statusCode >= 300 && statusCode < 400) {
    // A client that followed the redirect would send its credential to any host that the other server names
    // (CVE-2020-8559, CVE-2022-3172).
    response.destroy();
    throw serviceUnavailable('the backend attempted to redirect this request, which is not permitted');
  }
  if (!connection) return { code: statusCode, headers: passedOn(response.headers), chunks: readChunks(response) };
  // `pipeline` would destroy the client's socket as soon as the other server closes, with the last output still queued.
  const { socket } = request;
  socket.pipe(connection).on('error', () => connection.destroy());
  socket.on('data', ({ length }: Buffer) => countSpentBytes(length));
  finished(socket, { writable: false }).catch(() => connection.destroy());
  socket.once('finish', () => socket.destroy());
  const upgraded = { connection: 'Upgrade', upgrade: response.headers.upgrade ?? '' };
  return { code: 101, headers: { ...passedOn(response.headers), ...upgraded }, chunks: readChunks(connection) };
}

/**
 * Node sends a body of unknown length without framing if the method is GET or DELETE. The other server would read it as a further
 * request from us, with any user in its headers.
 */
async function* framedBody(body: Exchange['request'], call: ClientRequest): AsyncGenerator<unknown, void> {
  for await (const chunk of body) {
    if (!call.headersSent && !call.hasHeader('content-length')) call.setHeader('transfer-encoding', 'chunked');
    yield chunk;
  }
}

/** Asks another server to change the protocol. Returns undefined if it refuses. @throws ApiError ServiceUnavailable */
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

function passedOn(headers: IncomingHttpHeaders, isBelieved?: Destination['isBelieved']): Headers {
  return Object.fromEntries(
    Object.entries(headers).flatMap(([name, value]) =>
      value === undefined || ownHeaders.has(name) || userHeader.test(name) || isBelieved?.(name) === true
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
    // If the client is gone, both sides end. If the answer breaks off, the client sees that its connection ends.
    if (!stream.destroyed) throw error;
  }
}
