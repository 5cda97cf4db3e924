/**
 * Provides the forwarder's upstream servers and static hosts. They come from the machine's resolv.conf(5) and hosts(5)
 * files, which are reloaded when they change. Configured hosts and zones take precedence over those files.
 */
import { isIP } from 'node:net';
import { followFile, parseResolverFile } from '@flotilla/base';
import type { ForwarderOptions } from './forwarder.ts';

/**
 * Static hosts and forwarding zones from the configuration. Names are in lower case. If several entries match a name,
 * the most specific entry wins.
 */
export interface ConfiguredNames {
  /**
   * Maps names to addresses, overriding the hosts file. `*.example.com` matches all names below `example.com`. Default:
   * none.
   */
  readonly hosts?: Readonly<Record<string, readonly string[]>>;
  /** Maps each zone to the upstream servers for that zone and all names below it. Default: none. */
  readonly zones?: Readonly<Record<string, readonly string[]>>;
}

export interface HostResolverOptions extends ConfiguredNames {
  readonly resolvConf: string;
  /** The path of the hosts file. Default: /etc/hosts. */
  readonly hostsFile?: string;
  /**
   * The address on which this DNS server listens. It is removed from the upstream servers, so that the server does not
   * forward queries to itself.
   */
  readonly ownAddress?: string | undefined;
}

export function hostResolver(options: HostResolverOptions): Required<Pick<ForwarderOptions, 'servers' | 'hosts'>> {
  const { resolvConf, hostsFile = '/etc/hosts', ownAddress } = options;
  const hosts = new Map(Object.entries(options.hosts ?? {}));
  const zones = new Map(Object.entries(options.zones ?? {}));
  const machineHosts = followFile(hostsFile, parseHosts);
  const machineServers = followFile(resolvConf, (text) => {
    const named = parseResolverFile(text).servers;
    // If resolv.conf lists no name server, use 127.0.0.1, as the C library does.
    return (named.length > 0 ? named : ['127.0.0.1']).filter((server) => server !== ownAddress);
  });
  return {
    servers: (name) => findFirst(zones, [name, ...parentsOf(name)]) ?? machineServers(),
    hosts: (name) =>
      findFirst(hosts, [name, ...parentsOf(name).map((parent) => `*.${parent}`)]) ?? machineHosts().get(name),
  };
}

/** Returns the parent domains of a name, longest first: `a.b.c` gives `b.c` and `c`. */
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
