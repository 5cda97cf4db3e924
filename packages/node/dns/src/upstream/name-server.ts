/** Parses the address of an upstream DNS server, as it is written in a configuration. */
import { isIP } from 'node:net';

/**
 * Parses an address such as `10.0.0.53`, `fd00::53`, `127.0.0.1:8600` or `[::1]:8600`. Returns undefined for any other
 * format.
 */
export function parseNameServer(text: string): { readonly host: string; readonly port?: number } | undefined {
  if (isIP(text) !== 0) return { host: text };
  const [, ipv6, ipv4, digits] = /^(?:\[(.+)\]|([\d.]+)):(\d+)$/u.exec(text) ?? [];
  const [host, port] = [ipv6 ?? ipv4 ?? '', Number(digits)];
  return isIP(host) !== 0 && port >= 1 && port <= 65_535 ? { host, port } : undefined;
}
