/** Reads clients' requests and ends their responses, in the same way for HTTP/1.1 and HTTP/2. */
import type { IncomingHttpHeaders, IncomingMessage, ServerResponse } from 'node:http';
import type { Http2ServerRequest, Http2ServerResponse } from 'node:http2';
import type { Writable } from 'node:stream';
import { type RequestTarget, requestTarget } from '../routes/request-target.ts';
import type { Destination } from '../routes/table.ts';
import { type Client, endToEndFields, requestHeaders } from './headers.ts';

export type Request = IncomingMessage | Http2ServerRequest;
export type Response = ServerResponse | Http2ServerResponse;

/** The parts of a client's request that are used to route it and to forward it to a pod. */
export interface Forwarded {
  readonly destination: Destination;
  readonly client: Client;
  readonly method: string | undefined;
  /** The path with its query. */
  readonly path: string;
  /** The request headers for the pod, as a flat list of alternating names and values. */
  readonly headers: readonly string[];
  /** The size of the largest body that the pod may get. Default: no limit. */
  readonly maxBodyBytes?: number | undefined;
}

/** @param more further headers for the pod, as names and values in one flat list */
export function prepare(request: Request, more: readonly string[] = []): Forwarded {
  const { method, url = '/' } = request;
  const target = requestTarget(url);
  const client = clientOf(request, target);
  return {
    destination: { host: client.host.replace(/:[^:\]]*$/u, ''), path: target.path },
    client,
    method,
    path: target.path + target.query,
    headers: requestHeaders(request.headers, client).concat(framingOf(request), more),
  };
}

/** A host name or an IP address, with an optional port. It is empty if an HTTP/1.0 client names no host. */
const authorityPattern = /^(?:(?:[\w-]+\.)*[\w-]*|\[[\da-fA-F:.]+\])(?::\d*)?$/u;

/**
 * Returns true if a pod could read another host or path in a request than the rules do. Many servers join the two to a
 * URL, in which the host `shop:80/admin?` replaces the path.
 */
export function isMalformed({ client, path }: Forwarded): boolean {
  return !authorityPattern.test(client.host) || !(path.startsWith('/') || path === '*');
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
 * Returns true if a request is safe to retry: it has no body, and its method is idempotent (RFC 9110, section 9.2.2).
 * This matters because the pod may have processed the request before it closed the connection.
 */
export function mayRepeat(request: Request): boolean {
  return !hasBody(request) && ['GET', 'HEAD', 'OPTIONS', 'TRACE', 'PUT', 'DELETE'].includes(request.method ?? '');
}

export function hasBody(request: Request): boolean {
  const [name, value = '0'] = framingOf(request);
  return name === 'transfer-encoding' || Number(value) > 0;
}

/**
 * Aborts a response. It passes an error, because otherwise HTTP/2 would signal to the client that the response is
 * complete.
 */
export function breakOff(response: Response): void {
  response.destroy(new Error('incomplete response from the backend'));
}

interface BodyLimit extends Pick<Forwarded, 'maxBodyBytes'> {
  /** Must destroy the stream to the pod. It is called before the bytes that exceed the limit are written. */
  onTooLarge(): void;
}

/** Streams a request's body to the pod. Node ends a canceled HTTP/2 request too, which must not look complete. */
export function sendBody(request: Request, upstream: Writable, limit: BodyLimit): void {
  let leftBytes = limit.maxBodyBytes ?? 0;
  const count = ({ length }: Buffer): void => {
    if ((leftBytes -= length) >= 0) return;
    request.off('data', count);
    limit.onTooLarge();
  };
  if (limit.maxBodyBytes !== undefined) request.on('data', count);
  request.pipe(upstream, { end: false });
  request.once('end', () => {
    if (!('stream' in request && request.aborted)) upstream.end();
  });
}

/** Like `flushHeaders`, which corrupts the bytes above 127 in the headers of HTTP/1.1. */
export function sendHeaders(response: Response): void {
  if (!('stream' in response)) response.write(Buffer.alloc(0));
}

export function endWithTrailers(response: Response, trailers: IncomingHttpHeaders): void {
  try {
    response.addTrailers(endToEndFields(trailers));
    response.end();
  } catch {
    // Node throws for a field that is valid only in the other HTTP version.
    breakOff(response);
  }
}
