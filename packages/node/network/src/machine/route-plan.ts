/**
 * Plans the routes to the other nodes' pod CIDRs, as a pure function.
 *
 * A node on one of this machine's subnets is the direct next hop for its pods. Routers between subnets have no routes
 * for pod CIDRs, so traffic to all other nodes is encapsulated in VXLAN. The addresses of a tunnel endpoint are derived
 * from its Node object alone, so nodes do not need to exchange any information.
 */
import type { Node } from '@flotilla/api';
import { ipAddressIn, ipFamilyOf, ipNumber, parseIpRange } from '@flotilla/base';

export interface PodRoute {
  readonly range: string;
  readonly via: string;
  /** The IPv4 address of the node at the other end of the tunnel. Absent for a direct route. */
  readonly tunnelTo?: string;
}

export interface RoutePlanInput {
  readonly nodes: readonly Node[];
  /** This node's pod CIDRs. */
  readonly ownRanges: readonly string[];
  /**
   * The cluster CIDRs. A Node's pod CIDR gets a route only if it is within them; otherwise a node could redirect any of
   * this machine's traffic to itself.
   */
  readonly clusterRanges: readonly string[];
  /** The subnets that carry pod traffic without encapsulation. */
  readonly directSubnets: readonly string[];
}

/** Returns the pod CIDRs of another node that this machine may route to it, each written with its first address. */
export function foreignPodRanges(
  { spec }: Node,
  { ownRanges, clusterRanges }: Pick<RoutePlanInput, 'ownRanges' | 'clusterRanges'>,
): readonly string[] {
  const isRouted = (range: string): boolean =>
    isWithin(range, clusterRanges) && !isWithin(range, ownRanges) && !ownRanges.some((own) => isWithin(own, [range]));
  return (spec.podCIDRs ?? []).filter(isRouted).map((cidr) => cidr.replace(/^[^/]*/, ipAddressIn(cidr, 0)));
}

export function planRoutes({ nodes, directSubnets, ...ranges }: RoutePlanInput): readonly PodRoute[] {
  return nodes.flatMap((node) => {
    const addresses = (node.status?.addresses ?? [])
      .filter(({ type, address }) => type === 'InternalIP' && ipNumber(address) !== undefined)
      .map(({ address }) => address)
      .filter((address) => !isWithin(address, ['127.0.0.0/8', '::1/128']));
    return foreignPodRanges(node, ranges).flatMap((range): readonly PodRoute[] => {
      const direct = addresses.find(
        (address) => isWithin(address, directSubnets) && ipFamilyOf(address) === ipFamilyOf(range),
      );
      if (direct !== undefined) return [{ range, via: direct }];
      const tunnelTo = addresses.find((address) => ipFamilyOf(address) === 'IPv4');
      return tunnelTo === undefined ? [] : [{ range, via: ipAddressIn(range, 0), tunnelTo }];
    });
  });
}

/**
 * Returns the MAC address of a node's tunnel endpoint, which is derived from the node's IPv4 address: 10.0.0.7 gives
 * 02:f1:0a:00:00:07.
 */
export function tunnelMacAddress(nodeAddress: string): string {
  return ['02', 'f1', ...nodeAddress.split('.').map((part) => Number(part).toString(16).padStart(2, '0'))].join(':');
}

/** Returns true if an address, or a whole CIDR, is contained in one of the given CIDRs. */
export function isWithin(text: string, ranges: readonly string[]): boolean {
  const inner = parseIpRange(text.includes('/') ? text : `${text}/${ipFamilyOf(text) === 'IPv4' ? 32 : 128}`);
  return ranges
    .map(parseIpRange)
    .some((outer) => inner && outer?.family === inner.family && outer.first <= inner.first && inner.last <= outer.last);
}

/** A node's IPv6 address and pod CIDR in a dual-stack cluster. */
export interface NodeIpv6 {
  /** The node's IPv6 pod CIDR, such as `fd00:10:244:1::/64`. */
  readonly podCidr: string;
  readonly nodeAddress: string;
}
