/**
 * Validates and resolves the config fields `network.hosts` and `network.forwardZones`, which add names to the DNS that
 * pods use.
 */
import { isIP } from 'node:net';
import { isInRanges } from '@flotilla/base';
import { anyList, anyText, byValue, converted, dictionary, refined, text } from '@flotilla/base/schema';
import type { ConfiguredNames } from '@flotilla/dns';
import { parseNameServer } from '@flotilla/dns/name-server';

/** The DNS name through which pods reach the machine's ports listed in `network.hostPorts`. */
export const hostName = 'host.flotilla.internal';

const label = '[a-z0-9_]([a-z0-9_-]{0,61}[a-z0-9])?';
const domainPattern = new RegExp(`^(?=.{1,253}$)${label}(\\.${label})*$`);

interface TableRules {
  readonly allowsWildcards: boolean;
  readonly example: string;
  /** A description of a valid value, for error messages. */
  readonly expected: string;
  readonly accepts: (value: string) => boolean;
}

/** Creates the schema of a mapping from DNS names to either one value or a list of values. */
function nameTable({ allowsWildcards, example, expected, accepts }: TableRules) {
  const key = refined(anyText, (name) =>
    domainPattern.test(allowsWildcards ? name.replace(/^\*\./u, '') : name)
      ? /(^|\.)cluster\.local$/u.test(name) && "is in cluster.local, which has only the cluster's own names"
      : `must be a DNS name in lower case and without a final dot, as in ${example}`,
  );
  const item = text(accepts, expected);
  const [one, several] = [converted(item, (value) => [value]), anyList(item)];
  const entry = byValue([one, several], (value) => (Array.isArray(value) && value.length > 0 ? several : one));
  return dictionary(entry, `a mapping such as ${example}`, key);
}

export const hostsSchema = nameTable({
  allowsWildcards: true,
  example: '{ login.example.com: ingress }',
  expected: 'an IP address, `ingress` or `host`',
  accepts: (value) => (isIP(value) !== 0 && !value.includes('%')) || value === 'ingress' || value === 'host',
});

export const forwardZonesSchema = nameTable({
  allowsWildcards: false,
  example: '{ corp.example.com: 10.0.0.53 }',
  expected: 'the address of a DNS server, such as 10.0.0.53 or 127.0.0.1:8600',
  accepts: (value) => parseNameServer(value) !== undefined,
});

/**
 * Returns the configured DNS names plus the built-in ones, with the keywords `ingress` and `host` replaced by their
 * addresses in the cluster network.
 */
export function resolveNames(
  { hosts, forwardZones }: Readonly<Record<'hosts' | 'forwardZones', Required<ConfiguredNames>['hosts']>>,
  addresses: Readonly<Record<'ingress' | 'host', string>>,
): ConfiguredNames {
  const addressOf = (value: string): string => (value === 'ingress' || value === 'host' ? addresses[value] : value);
  const all = Object.entries({
    '*.localhost': ['ingress'],
    [hostName]: ['host'],
    'host.docker.internal': ['host'],
    ...hosts,
  });
  return { hosts: Object.fromEntries(all.map(([name, values]) => [name, values.map(addressOf)])), zones: forwardZones };
}

/**
 * Returns an error message if a forwarded zone has a DNS server inside the cluster's ranges. Forwarded queries are sent
 * from the host, which has no route into those ranges.
 */
export function findUnreachableZone({ zones = {} }: ConfiguredNames, ranges: readonly string[]): string | undefined {
  const isInCluster = (server: string): boolean => isInRanges(parseNameServer(server)?.host ?? '', ranges);
  const [zone] = Object.entries(zones).find(([, servers]) => servers.some(isInCluster)) ?? [];
  if (zone === undefined) return undefined;
  return `network.forwardZones names an address inside the cluster for ${zone}, which this machine can't reach: give that server a LoadBalancer Service, and name its address`;
}
