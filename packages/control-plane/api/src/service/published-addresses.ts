/**
 * The addresses at which the nodes of a cluster of machines serve LoadBalancers and node ports, besides the address that each has in the
 * cluster. The choice is an object in the store, so a machine that joins later and a restored backup follow it too.
 */
import { ipv4Number, isForbiddenTarget, isInRanges, parseIpv4Range } from '@flotilla/base';
import type { ConfigMap, Node } from '../object.ts';

/** The administrator's choice. Each of its keys has the value `cluster`, `all`, or a list of IPv4 CIDRs. `loadBalancers` may also be `none`. */
export const addressSettings = { namespace: 'kube-system', name: 'flotilla-addresses' } as const;

/** Lists the addresses at which clients outside reach a node's LoadBalancers, separated by commas. The node's proxy writes it. */
export const publicAddressesAnnotation = 'flotilla.dev/public-addresses';

/** Every LoadBalancer's status repeats a node's public addresses, so one node must not report many. */
export const publicAddressesMax = 16;

/** For each kind of port, the CIDRs in which a machine's further addresses serve it. */
export interface AddressSettings {
  readonly loadBalancers: readonly string[];
  readonly nodePorts: readonly string[];
  /** True for `loadBalancers: none`, which leaves all LoadBalancers to another controller, such as MetalLB. */
  readonly areLoadBalancersOff: boolean;
  /** One sentence for each unknown key and each malformed value. Such a value selects no address. */
  readonly problems: readonly string[];
}

/** @param configMap the ConfigMap `addressSettings`. A missing ConfigMap or key means `cluster`, as in clusters from before this setting. */
export function parseAddressSettings(configMap: Pick<ConfigMap, 'data'> | undefined): AddressSettings {
  const { loadBalancers = 'cluster', nodePorts = 'cluster', ...others } = configMap?.data ?? {};
  const problems = Object.keys(others).map((key) => `the key "${key}" is neither loadBalancers nor nodePorts`);
  const parse = (key: string, text: string): readonly string[] => {
    if (text.trim() === 'cluster') return [];
    if (text.trim() === 'all') return ['0.0.0.0/0'];
    const cidrs = text.match(/[^\s,]+/gu) ?? [];
    if (cidrs.length > 0 && cidrs.every((cidr) => parseIpv4Range(cidr))) return cidrs;
    const words = key === 'loadBalancers' ? '"cluster", "all", "none"' : '"cluster", "all"';
    problems.push(`${key} must be ${words}, or IPv4 CIDRs such as "192.0.2.0/24, 198.51.100.7/32"`);
    return [];
  };
  const areLoadBalancersOff = loadBalancers.trim() === 'none';
  return {
    loadBalancers: areLoadBalancersOff ? [] : parse('loadBalancers', loadBalancers),
    nodePorts: parse('nodePorts', nodePorts),
    areLoadBalancersOff,
    problems,
  };
}

/** The ranges of RFC 1918, of carrier-grade NAT, and of benchmarks. VPNs use the last two. */
const privateRanges = ['10.0.0.0/8', '172.16.0.0/12', '192.168.0.0/16', '100.64.0.0/10', '198.18.0.0/15'];

/** True for an IPv4 address at which a machine can serve other machines. Loopback, link-local and multicast addresses are not. */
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
