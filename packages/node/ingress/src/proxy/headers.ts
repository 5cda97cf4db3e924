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

/** Counts the ingress controllers that have forwarded a request. A client that forges it only has its own request refused. */
const hopsHeader = 'x-flotilla-hops';
/** A pod may forward a request to another Ingress, so more than one hop is not yet a loop. */
const maxHops = 10;

function countHops(headers: IncomingHttpHeaders): number {
  const hops = Number(headers[hopsHeader]);
  return Number.isInteger(hops) && hops > 0 ? hops : 0;
}

/** True if a request keeps coming back, because its backend leads to an ingress controller. Each round would take two more sockets. */
export function isLooping(headers: IncomingHttpHeaders): boolean {
  return countHops(headers) >= maxHops;
}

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
    [hopsHeader]: String(countHops(headers) + 1),
  };
}
