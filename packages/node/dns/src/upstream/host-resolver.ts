/** Follows the files by which this machine resolves names: resolv.conf(5) and hosts(5). */
import { isIP } from 'node:net';
import { followFile, parseResolverFile } from '@flotilla/base';
import type { ForwarderOptions } from './forwarder.ts';

export interface HostResolverOptions {
  readonly resolvConf: string;
  /** A server on this machine must not forward queries to itself. */
  readonly ownAddress?: string | undefined;
  /** Lower-case name → addresses, which override the hosts file. Default: none. */
  readonly names?: ReadonlyMap<string, readonly string[]> | undefined;
}

export function hostResolver({
  resolvConf,
  ownAddress,
  names,
}: HostResolverOptions): Pick<ForwarderOptions, 'servers' | 'hosts'> {
  const servers = followFile(resolvConf, (text) => {
    const named = parseResolverFile(text).servers;
    // The C library's default.
    return (named.length > 0 ? named : ['127.0.0.1']).filter((server) => server !== ownAddress);
  });
  return { servers, hosts: followFile('/etc/hosts', (text) => new Map([...parseHosts(text), ...(names ?? [])])) };
}

function parseHosts(text: string): ReadonlyMap<string, readonly string[]> {
  const hosts = new Map<string, string[]>();
  for (const line of text.toLowerCase().split('\n')) {
    const [address = '', ...names] = line.replace(/#.*/, '').trim().split(/\s+/);
    if (isIP(address) === 0 || address.includes('%')) continue;
    for (const name of names) hosts.set(name, [...(hosts.get(name) ?? []), address]);
  }
  return hosts;
}
