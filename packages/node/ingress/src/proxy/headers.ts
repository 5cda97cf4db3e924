/**
 * Selects the headers that are forwarded between the client and the pod, in both directions. Hop-by-hop headers are
 * dropped.
 */
import type { IncomingHttpHeaders, OutgoingHttpHeaders } from 'node:http';

const ofConnection = new Set([
  'connection',
  'keep-alive',
  'proxy-authenticate',
  'proxy-authorization',
  'proxy-connection',
  'te',
  'trailer',
  'transfer-encoding',
  'upgrade',
  'http2-settings',
]);

/**
 * Matches the headers that pods trust because a proxy sets them. Underscores match too, because many servers treat `_`
 * in a header name as `-`. `proxy` would become the variable `HTTP_PROXY` of a CGI program (httpoxy).
 */
const ofProxies =
  /^(?:proxy|forwarded|x[-_]forwarded[-_](?:for|host|proto|port|scheme|ssl)|x[-_](?:real[-_]ip|scheme))$/u;

/**
 * The header that counts how many ingress controllers have forwarded a request. A client that forges it can only get
 * its own request rejected.
 */
const hopsHeader = 'x-flotilla-hops';
/**
 * The number of hops at which a request counts as looping. It is greater than one, because a pod may legitimately
 * forward a request to another Ingress.
 */
const maxHops = 10;

/**
 * Request headers that the controller sets itself instead of copying them from the client, in addition to proxy headers
 * such as `x-forwarded-for`.
 */
const rewritten = new Set(['host', 'content-length', hopsHeader]);

function countHops(headers: IncomingHttpHeaders): number {
  const hops = Number(headers[hopsHeader]);
  return Number.isInteger(hops) && hops > 0 ? hops : 0;
}

/**
 * Returns true if a request is in a forwarding loop, which happens when its backend points to an ingress controller.
 * Each pass through the loop would use two more sockets.
 */
export function isLooping(headers: IncomingHttpHeaders): boolean {
  return countHops(headers) >= maxHops;
}

/** Returns the names of a message's end-to-end headers, leaving out the hop-by-hop headers. */
function endToEndNames(headers: IncomingHttpHeaders): readonly string[] {
  const { connection = 'keep-alive' } = headers;
  const names = Object.keys(headers).filter((name) => !name.startsWith(':') && !ofConnection.has(name));
  if (connection === 'keep-alive') return names;
  const named = new Set(connection.split(',').map((name) => name.trim().toLowerCase()));
  return names.filter((name) => !named.has(name));
}

/** The value of the `server` header, unless the pod sends its own. */
export const serverName = 'flotilla';

/** Returns the headers to forward to the client from a pod's response. */
export function responseHeaders(status: number, headers: IncomingHttpHeaders): OutgoingHttpHeaders {
  const passed: OutgoingHttpHeaders = {};
  const names = endToEndNames(headers);
  for (const name of names) if (name !== 'content-length') passed[name] = headers[name];
  passed['server'] ??= serverName;
  // The length comes last, because Node corrupts or rejects a `content-disposition` in UTF-8 that follows it. An HTTP/2
  // client rejects a 204 that has a length.
  if (status !== 204 && names.includes('content-length')) passed['content-length'] = headers['content-length'];
  return passed;
}

/** Returns headers or trailers without the hop-by-hop fields. */
export function endToEndFields(headers: IncomingHttpHeaders): OutgoingHttpHeaders {
  const passed: OutgoingHttpHeaders = {};
  for (const name of endToEndNames(headers)) passed[name] = headers[name];
  return passed;
}

export interface Client {
  readonly address: string;
  readonly host: string;
  /** The port of the controller to which the client has connected. */
  readonly port: number;
  readonly isSecure: boolean;
}

/**
 * Returns the request headers to send to the pod, including those that identify the client, such as `x-real-ip`. If the
 * client sent such headers itself, they are replaced, because a client could forge them.
 * @returns names and values in one flat list, which Node writes faster than an object. The list has neither
 *   `content-length` nor `transfer-encoding`.
 */
export function requestHeaders(headers: IncomingHttpHeaders, { address, host, port, isSecure }: Client): string[] {
  const list = ['host', host];
  for (const name of endToEndNames(headers)) {
    if (rewritten.has(name) || ofProxies.test(name)) continue;
    const values = headers[name] ?? [];
    if (typeof values === 'string') list.push(name, values);
    else for (const value of values) list.push(name, value);
  }
  list.push('x-real-ip', address);
  list.push('x-forwarded-for', address);
  list.push('x-forwarded-host', host);
  list.push('x-forwarded-proto', isSecure ? 'https' : 'http');
  list.push('x-forwarded-port', String(port));
  list.push(hopsHeader, String(countHops(headers) + 1));
  return list;
}
