/** Follows the files by which this machine resolves names, resolv.conf(5) and hosts(5), and puts configured hosts and zones before them. */
import { isIP } from 'node:net';
import { followFile, parseResolverFile } from '@flotilla/base';
import type { ForwarderOptions } from './forwarder.ts';

/** Names are in lower case. The most specific one decides. */
export interface ConfiguredNames {
  /** Name → addresses, which override the hosts file. `*.example.com` matches all names below `example.com`. Default: none. */
  readonly hosts?: Readonly<Record<string, readonly string[]>>;
  /** Zone → the servers that are asked for it and for the names below it. Default: none. */
  readonly zones?: Readonly<Record<string, readonly string[]>>;
}

export interface HostResolverOptions extends ConfiguredNames {
  readonly resolvConf: string;
  /** Default: /etc/hosts. */
  readonly hostsFile?: string;
  /** A server on this machine must not forward queries to itself. */
  readonly ownAddress?: string | undefined;
}

export function hostResolver(options: HostResolverOptions): Required<Pick<ForwarderOptions, 'servers' | 'hosts'>> {
  const { resolvConf, hostsFile = '/etc/hosts', ownAddress } = options;
  const hosts = new Map(Object.entries(options.hosts ?? {}));
  const zones = new Map(Object.entries(options.zones ?? {}));
  const machineHosts = followFile(hostsFile, parseHosts);
  const machineServers = followFile(resolvConf, (text) => {
    const named = parseResolverFile(text).servers;
    // The C library's default.
    return (named.length > 0 ? named : ['127.0.0.1']).filter((server) => server !== ownAddress);
  });
  return {
    servers: (name) => findFirst(zones, [name, ...parentsOf(name)]) ?? machineServers(),
    hosts: (name) =>
      findFirst(hosts, [name, ...parentsOf(name).map((parent) => `*.${parent}`)]) ?? machineHosts().get(name),
  };
}

/** `a.b.c` has the parents `b.c` and `c`. */
function parentsOf(name: string): readonly string[] {
  return [...name.matchAll(/\./gu)].map(({ index }) => name.slice(index + 1));
}

function findFirst<T>(entries: ReadonlyMap<string, T>, keys: readonly string[]): T | undefined {
  return entries.get(keys.find((key) => entries.has(key)) ?? '');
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
