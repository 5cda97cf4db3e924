/**
 * Settings that select the addresses on which the nodes of a multi-machine cluster serve LoadBalancer Services and node
 * ports, in addition to each node's cluster address. The settings are stored in a ConfigMap, so they also apply to
 * machines that join later and to a restored backup.
 */
import { ipv4Number, isForbiddenTarget, isInRanges, parseIpv4Range } from '@flotilla/base';
import type { Annotation } from '../metadata-keys.ts';
import type { ConfigMap, Node } from '../object.ts';

/**
 * The ConfigMap in which the administrator selects the node addresses that serve LoadBalancer Services and node ports.
 * The value of each key is `cluster`, `all`, or a list of IPv4 CIDRs. `loadBalancers` may also be `none`.
 */
export const addressSettings = { namespace: 'kube-system', name: 'flotilla-addresses' } as const;

/**
 * The addresses at which external clients reach LoadBalancer Services on the node. The node's proxy keeps the
 * annotation up to date, and overwrites changes.
 */
export const publicAddressesAnnotation = 'flotilla.dev/public-addresses' satisfies Annotation<{
  on: 'Node';
  value: 'list';
  writer: 'node';
  isPublic: true;
}>;

/**
 * Maximum number of public addresses for one node. The limit is low because the addresses are repeated in the status of
 * every LoadBalancer Service.
 */
export const publicAddressesMax = 16;

/**
 * The parsed address settings. `loadBalancers` and `nodePorts` are lists of CIDRs. A machine serves LoadBalancer
 * Services (unless `areLoadBalancersOff` is set) and node ports on its cluster address, and also on any of its other
 * addresses that are in the corresponding list.
 */
export interface AddressSettings {
  readonly loadBalancers: readonly string[];
  readonly nodePorts: readonly string[];
  /**
   * True for `loadBalancers: none`, which leaves all LoadBalancers to another controller, such as MetalLB. It is also
   * true for a malformed value, which may be a misspelt `none`.
   */
  readonly areLoadBalancersOff: boolean;
  /** One error message for each unknown key and each malformed value. A malformed value selects no addresses. */
  readonly problems: readonly string[];
}

/**
 * Parses the settings that choose which of a machine's addresses serve LoadBalancers and node ports.
 * @param configMap the ConfigMap named by `addressSettings`. A missing ConfigMap or key defaults to `cluster`.
 */
export function parseAddressSettings(configMap: Pick<ConfigMap, 'data'> | undefined): AddressSettings {
  const { loadBalancers = 'cluster', nodePorts = 'cluster', ...others } = configMap?.data ?? {};
  const problems = Object.keys(others).map((key) => `the key "${key}" is neither loadBalancers nor nodePorts`);
  const parse = (key: string, text: string): readonly string[] | undefined => {
    if (text.trim() === 'cluster') return [];
    if (text.trim() === 'all') return ['0.0.0.0/0'];
    const cidrs = text.match(/[^\s,]+/gu) ?? [];
    if (cidrs.length > 0 && cidrs.every((cidr) => parseIpv4Range(cidr))) return cidrs;
    const words = key === 'loadBalancers' ? '"cluster", "all", "none"' : '"cluster", "all"';
    problems.push(`${key} must be ${words}, or IPv4 CIDRs such as "192.0.2.0/24, 198.51.100.7/32"`);
    return undefined;
  };
  const balancerRanges = loadBalancers.trim() === 'none' ? undefined : parse('loadBalancers', loadBalancers);
  return {
    loadBalancers: balancerRanges ?? [],
    nodePorts: parse('nodePorts', nodePorts) ?? [],
    areLoadBalancersOff: balancerRanges === undefined,
    problems,
  };
}

/**
 * The IPv4 ranges that are not public: RFC 1918, carrier-grade NAT, and the benchmarking range. VPNs use the last two.
 */
const privateRanges = ['10.0.0.0/8', '172.16.0.0/12', '192.168.0.0/16', '100.64.0.0/10', '198.18.0.0/15'];

/**
 * Returns true for an IPv4 address on which a machine can serve other machines. This excludes loopback, link-local and
 * multicast addresses.
 */
export function isServableAddress(address: string): boolean {
  return ipv4Number(address) !== undefined && !isForbiddenTarget(address, { onLoopback: false });
}

/** True for a servable IPv4 address outside the private ranges. */
export function isPublicAddress(address: string): boolean {
  return isServableAddress(address) && !isInRanges(address, privateRanges);
}

/** The valid addresses in a node's `publicAddressesAnnotation`. */
export function publicAddressesOf({ metadata }: Node): readonly string[] {
  const listed = metadata.annotations?.[publicAddressesAnnotation]?.split(',', publicAddressesMax) ?? [];
  return listed.filter(isServableAddress);
}
