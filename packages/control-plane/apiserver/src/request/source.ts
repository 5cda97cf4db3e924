/** Normalizes the address from which a request came. */

/** Returns a socket's remote address without brackets, and without the prefix that IPv4 has on a dual-stack socket. */
export function plainIp(remoteAddress = ''): string {
  return remoteAddress.replace(/^\[(.*)\]$/u, '$1').replace(/^::ffff:(?=[\d.]+$)/u, '');
}
