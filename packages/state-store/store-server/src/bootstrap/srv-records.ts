/**
 * Discovers the members of a new cluster from DNS SRV records, as etcd does. `_etcd-server-ssl._tcp.DOMAIN` lists the
 * members that use TLS, and `_etcd-server._tcp.DOMAIN` lists those that do not.
 *
 * Worked example: `_etcd-server._tcp.example.com` lists a.example.com:2380 and b.example.com:2380. The member `m2`
 * advertises http://10.0.0.2:2380, the address of b.example.com. Its result is
 * `0=http://a.example.com:2380,m2=http://b.example.com:2380`. Member ids are derived from the URLs and not from the
 * names, so the members need not know each other's names.
 */
import { type SrvRecord, promises as dns } from 'node:dns';
import { errorMessageOf } from '@flotilla/base';
import { discoveryFailed } from './discovery-failure.ts';
import type { DiscoveryDomain } from '../config/discovery-options.ts';
import type { ClusterMember } from '../cluster/membership.ts';
import { urlToAddress } from '../cluster/urls.ts';

/** The DNS lookups that SRV discovery needs. Default: the system resolver. */
export interface Resolver {
  srv(name: string): Promise<readonly SrvRecord[]>;
  /** Returns the first address of a host. */
  address(host: string): Promise<string>;
}

const systemResolver: Resolver = {
  srv: (name) => dns.resolveSrv(name),
  address: async (host) => (await dns.lookup(host)).address,
};

const services = [
  { scheme: 'https', service: 'etcd-server-ssl' },
  { scheme: 'http', service: 'etcd-server' },
] as const;

/**
 * Looks up the SRV records of a domain, and returns all members in the format of `--initial-cluster`.
 * @throws OperatingError `DISCOVERY_FAILED` if there are no records, or a host name cannot be resolved.
 */
export async function membersOfDomain(
  { domain, serviceName }: DiscoveryDomain,
  { name, peerUrls }: Pick<ClusterMember, 'name' | 'peerUrls'>,
  resolver: Resolver = systemResolver,
): Promise<string> {
  const placeOf = async (url: string): Promise<string> => {
    const { host, port, tls } = urlToAddress(url);
    return `${tls ? 'https' : 'http'}://${await resolver.address(host)}:${port}`;
  };
  const problems: string[] = [];
  const urls: string[] = [];
  for (const { scheme, service } of services) {
    const record = `_${service}${serviceName ? `-${serviceName}` : ''}._tcp.${domain}`;
    try {
      const targets = await resolver.srv(record);
      urls.push(...targets.map((target) => `${scheme}://${target.name.replace(/\.$/, '')}:${target.port}`));
    } catch (error) {
      problems.push(`${record}: ${errorMessageOf(error)}`);
    }
  }
  if (urls.length === 0) throw discoveryFailed(problems.join('; '));
  try {
    const own = new Set(await Promise.all(peerUrls.map(placeOf)));
    const places = await Promise.all(urls.map(placeOf));
    let others = 0;
    return urls.map((url, i) => `${own.has(places[i] ?? '') ? name : others++}=${url}`).join(',');
  } catch (error) {
    throw discoveryFailed(errorMessageOf(error), error);
  }
}
