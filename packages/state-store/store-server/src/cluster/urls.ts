/** Validates and parses a member's listen and advertise URLs, by the same rules as etcd. */
import net from 'node:net';

export interface ListenAddress {
  readonly host: string;
  readonly port: number;
  readonly tls: boolean;
}

/** Validates a member's URL. Returns an error message, or undefined if the URL is valid. */
export function urlProblem(text: string): string | undefined {
  let url: URL;
  try {
    url = new URL(text);
  } catch {
    return `"${text}" is not a URL`;
  }
  if (url.protocol !== 'http:' && url.protocol !== 'https:') return `"${text}" must begin with http:// or https://`;
  if (url.pathname !== '/' || url.search !== '' || url.hash !== '') return `"${text}" must not have a path`;
  if (portOf(text) === undefined) return `"${text}" needs a port`;
  return undefined;
}

/**
 * Validates a client URL, which may also name a Unix socket, as in etcd. Returns an error message, or undefined if the
 * URL is valid.
 */
export function clientUrlProblem(text: string): string | undefined {
  const socket = parseUnixSocketUrl(text);
  if (!socket) return urlProblem(text)?.replace('http:// or https://', 'http://, https://, unix:// or unixs://');
  if (socket.path === '') return `"${text}" has no socket path`;
  return /[?#]/.test(socket.path) ? `"${text}" must not have a query or a fragment` : undefined;
}

export interface SocketAddress {
  /** The path of the Unix socket file: absolute, or relative to the working directory. */
  readonly path: string;
  readonly tls: boolean;
}

/**
 * Parses a `unix:` or `unixs:` URL, and returns undefined for any other scheme. Host and path together form the
 * socket's file name: `unix://localhost:2379` is the file `localhost:2379` in the working directory, and
 * `unix:///run/x.sock` is an absolute path.
 */
export function parseUnixSocketUrl(text: string): SocketAddress | undefined {
  const [, scheme, path = ''] = /^(unixs?):(?:\/\/)?(.*)$/i.exec(text) ?? [];
  return scheme === undefined ? undefined : { path, tls: scheme.toLowerCase() === 'unixs' };
}

/**
 * Returns the host name that a certificate for this URL must cover. A Unix socket URL has one only if its file name has
 * the form `host:port`.
 */
export function certificateHost(text: string): string | undefined {
  const socket = parseUnixSocketUrl(text);
  return socket ? /^([^/:]+):\d+(?:\/|$)/.exec(socket.path)?.[1] : urlToAddress(text).host;
}

/**
 * Returns the explicit port of a URL. It reads the text directly because `URL` drops a scheme's default port, and etcd
 * requires the port to be given.
 */
function portOf(text: string): number | undefined {
  const match = /:(\d+)\/?$/.exec(text);
  return match ? Number(match[1]) : undefined;
}

/** Returns the host, port and TLS setting of a URL that has already been validated. */
export function urlToAddress(text: string): ListenAddress {
  const url = new URL(text);
  const host = url.hostname.startsWith('[') ? url.hostname.slice(1, -1) : url.hostname;
  return { host, port: portOf(text) ?? 0, tls: url.protocol === 'https:' };
}

/** Returns the address that a member binds for a listen URL that has already been validated. */
export function urlToListenAddress(text: string): ListenAddress {
  const address = urlToAddress(text);
  // Machines resolve localhost differently, so always bind the IPv4 address, as etcd does.
  return address.host === 'localhost' ? { ...address, host: '127.0.0.1' } : address;
}

export function isTlsUrl(text: string): boolean {
  return /^(https|unixs):/i.test(text);
}

/** Returns true if the host is `localhost` or a loopback address. */
export function isLoopback(host: string): boolean {
  if (host === 'localhost' || host === '::1') return true;
  return net.isIPv4(host) && host.startsWith('127.');
}

/** Returns the URL with its port replaced, such as by the port that was actually bound. */
export function withPort(text: string, port: number): string {
  return text.replace(/:\d+\/?$/, `:${port}`);
}
