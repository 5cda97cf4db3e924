/**
 * Supports HTTP proxies: selects the proxy for a URL from the environment variables, by the same rules as Go and
 * containerd, and opens CONNECT tunnels.
 */
import { once } from 'node:events';
import { type IncomingMessage, request } from 'node:http';
import { type Socket, isIP } from 'node:net';
import { OperatingError } from '../errors.ts';
import { ipFamilyOf, ipNumber, parseIpRange } from './ip-range.ts';
import { isLoopbackAddress } from './special-addresses.ts';
import { ForbiddenAddressError, forbiddenAddressHeader } from './forbidden-address.ts';

export type Environment = Readonly<Record<string, string | undefined>>;

/**
 * Returns the proxy to use for a URL, or undefined for a direct connection.
 * @throws OperatingError `INVALID_OPTIONS` if the proxy variable is not a valid URL
 */
export function proxyFor(url: URL, env: Environment): URL | undefined {
  const variable = (name: string): string => env[name] || env[name.toLowerCase()] || '';
  const name = url.protocol === 'https:' ? 'HTTPS_PROXY' : 'HTTP_PROXY';
  const value = variable(name);
  const host = bareHostname(url);
  if (value === '' || host === 'localhost' || (isIP(host) !== 0 && isLoopbackAddress(host))) return undefined;
  const exceptions = variable('NO_PROXY')
    .toLowerCase()
    .split(/[\s,]+/);
  if (exceptions.some((exception) => exception !== '' && covers(exception, url))) return undefined;
  const proxy = value.includes('://') ? value : `http://${value}`;
  if (/^https?:/i.test(proxy) && URL.canParse(proxy)) return new URL(proxy);
  throw new OperatingError('INVALID_OPTIONS', `${name} is not a URL such as http://proxy.example.com:3128`);
}

/**
 * Returns true if a `NO_PROXY` entry matches the URL. `example.com` matches that domain and its subdomains, and
 * `.example.com` only the subdomains.
 */
export function covers(exception: string, url: URL): boolean {
  const host = bareHostname(url);
  if (exception === '*' || exception === host) return true;
  const range = parseIpRange(exception);
  if (range) {
    const address = ipNumber(host) ?? -1n;
    return range.family === ipFamilyOf(host) && address >= range.first && address <= range.last;
  }
  const [, domain = '', port] = /^\*?(.*?)(?::(\d+))?$/.exec(exception) ?? [];
  if (port !== undefined && Number(port) !== effectivePort(url)) return false;
  return url.hostname === domain || host.endsWith(domain.startsWith('.') ? domain : `.${domain}`);
}

/** Returns a URL's host name, without the brackets around an IPv6 address. */
export function bareHostname({ hostname }: URL): string {
  return hostname.replace(/^\[|\]$/g, '');
}

export function effectivePort({ port, protocol }: URL): number {
  return Number(port || (protocol === 'https:' ? 443 : 80));
}

/**
 * Returns the `Proxy-Authorization` header for the user and password in a proxy's URL, or no headers if it has no user.
 */
export function proxyHeaders({ username, password }: URL): Readonly<Record<string, string>> {
  if (username === '') return {};
  const credential = Buffer.from(decodeURIComponent(`${username}:${password}`));
  return { 'proxy-authorization': `Basic ${credential.toString('base64')}` };
}

export interface TunnelOptions {
  readonly to: URL;
  readonly headers: Readonly<Record<string, string>>;
  readonly signal: AbortSignal;
}

/**
 * Sends a CONNECT request over a connection to a proxy, and returns the tunnel to the URL's host.
 * @throws OperatingError `PROXY_REFUSED` if the proxy rejects the request
 */
export async function openTunnel(proxy: Socket, { to, headers, signal }: TunnelOptions): Promise<Socket> {
  const path = `${to.hostname}:${effectivePort(to)}`;
  const options = { method: 'CONNECT', path, headers: { ...headers, host: path } };
  const call = request({ ...options, createConnection: () => proxy }).end();
  // The signal is passed only to the wait, not to the request. Otherwise a later abort would close the established
  // tunnel.
  const answer = await once(call, 'connect', { signal }).catch((error: unknown) => {
    call.once('error', () => proxy.destroy()).destroy();
    throw error;
  });
  const [response, socket, body] = answer as [IncomingMessage, Socket, Buffer];
  if (response.statusCode === 200) return socket;
  socket.destroy();
  // Use the body as the error message only if it is one short line. Anything longer is probably an HTML error page.
  const reason = /^[^<\n]{1,200}$/.exec(body.toString().trim())?.[0];
  const message = reason ?? `the proxy responded with ${response.statusCode} ${response.statusMessage}`;
  const address = response.headers[forbiddenAddressHeader];
  const cause = typeof address === 'string' ? new ForbiddenAddressError(address, message) : undefined;
  throw new OperatingError('PROXY_REFUSED', message, { cause });
}
