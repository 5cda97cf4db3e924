/** The `local` cloud provider, for a cluster whose nodes all run on this machine. */
import { hostname, machine, networkInterfaces } from 'node:os';
import type { Annotation, Service } from '@flotilla/api';
import { keyOf } from '@flotilla/api-client';
import { type Ipv4Range, OperatingError, ipv4Number, ipv4Text, isInRanges, parseIpv4Range } from '@flotilla/base';
import { sharedAddressBalancers } from './node-ports.ts';
import type { CloudProvider, ClusterView, Instances, LoadBalancers } from './provider.ts';

const instances: Instances = {
  describe: ({ metadata }) =>
    Promise.resolve({ providerId: `local://${hostname()}/${metadata.name}`, type: `local.${machine()}` }),
  // Every node runs on the same machine as this code, so a node's machine is always running.
  stateOf: () => Promise.resolve('running'),
};

/**
 * Creates the `local` cloud provider.
 * @param loadBalancerRange the CIDR of this machine's addresses that load balancers get, such as `127.12.0.0/16`
 * @param reservedPorts the ports of 127.0.0.1 that no Service may use, such as `6443/TCP`
 * @throws OperatingError `INVALID_OPTIONS` if `loadBalancerRange` is not an IPv4 CIDR
 */
export function localCloud(loadBalancerRange: string, reservedPorts: readonly string[] = []): CloudProvider {
  const range = parseIpv4Range(loadBalancerRange);
  if (!range) throw new OperatingError('INVALID_OPTIONS', `"${loadBalancerRange}" is not an IPv4 CIDR`);
  return {
    instances,
    loadBalancers: (cluster) =>
      withLan(withLocalhost(localLoadBalancers(range, cluster.services), cluster, reservedPorts)),
  };
}

/**
 * If `true`, a LoadBalancer Service of a local cluster listens at every IPv4 address of the machine, and not only on
 * loopback.
 */
const lanAnnotation = 'flotilla.dev/lan' satisfies Annotation<{
  on: 'Service';
  value: 'boolean';
  writer: 'tenant';
  isPublic: true;
}>;

const isOpenToLan = ({ metadata }: Service): boolean => metadata.annotations?.[lanAnnotation] === 'true';

/**
 * Wraps load balancers so that a Service with the `flotilla.dev/lan` annotation also gets this machine's LAN addresses.
 * They are listed individually because listening on 0.0.0.0 would block the port for every other load balancer.
 */
function withLan(balancers: LoadBalancers): LoadBalancers {
  return {
    ...balancers,
    needsResync: isOpenToLan,
    async ensure(service, nodes, signal) {
      const local = await balancers.ensure(service, nodes, signal);
      if (!isOpenToLan(service)) return local;
      const addresses = Object.values(networkInterfaces())
        .flatMap((all = []) => all)
        .flatMap(({ address, family, internal }) => (family === 'IPv4' && !internal ? address : []));
      return [...local, ...addresses.map((ip) => ({ ip, ipMode: 'VIP' }))];
    },
  };
}

/** The loopback address. All Services that request it as their `loadBalancerIP` share it, each on different ports. */
const localhost = '127.0.0.1';

function withLocalhost(own: LoadBalancers, cluster: ClusterView, reservedPorts: readonly string[]): LoadBalancers {
  const shared = sharedAddressBalancers(cluster, { reservedPorts, ipMode: 'VIP', addressesOf: () => [localhost] });
  return {
    list: async (signal) => [...(await own.list(signal)), ...(await shared.list(signal))],
    async ensure(service, nodes, signal) {
      const [used, other] = service.spec.loadBalancerIP === localhost ? [shared, own] : [own, shared];
      await other.remove(keyOf(service), signal);
      return await used.ensure(service, nodes, signal);
    },
    async remove(key, signal) {
      for (const balancers of [own, shared]) await balancers.remove(key, signal);
    },
  };
}

/**
 * Creates load balancers that give each Service an address from `range`. These addresses belong to this machine, and
 * the Service proxies listen on them. The status of the Services is the only persistent record of which addresses are
 * in use.
 */
function localLoadBalancers(range: Ipv4Range, services: () => readonly Service[]): LoadBalancers {
  /**
   * The address allocated to each Service in the current leader term, keyed by Service. It is needed because the
   * Service's status may not show the address yet.
   */
  const given = new Map<string, string>();
  const isInRange = (ip: string): boolean => isInRanges(ip, [`${ipv4Text(range.first)}/${range.prefixLength}`]);

  return {
    list: () => Promise.resolve([...given.keys()]),
    async ensure(service) {
      const key = keyOf(service);
      const { loadBalancerIP: wanted = '' } = service.spec;
      // An address in the Service's status is reused only if it is still in the range, because the range may have
      // changed since the status was written.
      const fits = (ip: string | undefined): ip is string =>
        ip !== undefined && isInRange(ip) && (wanted === '' ? ip !== localhost : ip === wanted);
      const present = service.status?.loadBalancer?.ingress?.find(({ ip }) => fits(ip));
      if (present) return [present];
      const known = given.get(key);
      const taken = new Set([...given.values(), ...services().flatMap(addressesOf)]);
      const ip = fits(known) ? known : freeAddress(range, taken, wanted);
      given.set(key, ip);
      return [{ ip, ipMode: 'VIP' }];
    },
    async remove(key) {
      given.delete(key);
    },
  };
}

/**
 * Returns a free address in the range.
 * @param wanted the requested address, or an empty string for the lowest free address
 * @throws OperatingError `NO_FREE_ADDRESS` if the requested address is unavailable or the range is full
 */
function freeAddress({ first, size }: Ipv4Range, taken: ReadonlySet<string>, wanted: string): string {
  // Skip the network and broadcast addresses.
  const [lowest, highest] = [first + 1, first + size - 2];
  let address = wanted === '' ? lowest : (ipv4Number(wanted) ?? first);
  if (wanted === '') while (taken.has(ipv4Text(address))) address++;
  if (address >= lowest && address <= highest && !taken.has(ipv4Text(address))) return ipv4Text(address);
  const problem = `cannot allocate ${wanted || 'an address'}: no matching address is free between ${ipv4Text(lowest)} and ${ipv4Text(highest)}`;
  throw new OperatingError('NO_FREE_ADDRESS', problem);
}

function addressesOf({ status }: Service): readonly string[] {
  return (status?.loadBalancer?.ingress ?? []).flatMap(({ ip }) => ip ?? []);
}
