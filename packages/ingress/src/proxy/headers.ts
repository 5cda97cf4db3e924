/** The headers that a request takes along to the pod, and an answer back: those that concern one connection stay behind. */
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

/** The headers that pods believe because proxies write them. Many servers read `_` in a name as `-`. */
const ofProxies = /^(?:forwarded|x[-_]forwarded[-_](?:for|host|proto|port|scheme|ssl)|x[-_]real[-_]ip)$/u;

export function passedOn(headers: IncomingHttpHeaders): OutgoingHttpHeaders {
  const named = new Set((headers.connection ?? '').split(',').map((name) => name.trim().toLowerCase()));
  return Object.fromEntries(
    Object.entries(headers).filter(([name]) => !name.startsWith(':') && !ofConnection.has(name) && !named.has(name)),
  );
}

export interface Client {
  readonly address: string;
  readonly host: string;
  /** The port of the controller to which the client has connected. */
  readonly port: number;
  readonly isSecure: boolean;
}

/** Tells the pod who asked, and how. What the client says of itself is replaced: only a proxy before us could know better. */
export function requestHeaders(
  headers: IncomingHttpHeaders,
  { address, host, port, isSecure }: Client,
): OutgoingHttpHeaders {
  const scheme = isSecure ? 'https' : 'http';
  const harmless = Object.entries(passedOn(headers)).filter(([name]) => !ofProxies.test(name));
  return {
    ...Object.fromEntries(harmless),
    host,
    'x-real-ip': address,
    'x-forwarded-for': address,
    'x-forwarded-host': host,
    'x-forwarded-proto': scheme,
    'x-forwarded-port': String(port),
  };
}
