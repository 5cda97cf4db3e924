/** Chooses the headers that are forwarded to the pod and back. Hop-by-hop headers are dropped. */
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

/** The headers that pods trust because proxies write them. Many servers read `_` in a name as `-`. */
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

/**
 * Adds the headers that tell the pod who the client is. The client's own values are replaced, because only a proxy in
 * front of us could be trusted with them.
 */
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
