/**
 * Plans the routes to the other nodes' pod CIDRs. A pure function.
 *
 * A node on one of this machine's subnets is the next hop for its pods. Routers in between know nothing of pod CIDRs,
 * so traffic to other nodes is encapsulated in VXLAN. A tunnel endpoint's addresses follow from its Node alone, so
 * nodes need not exchange anything.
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
   * A pod CIDR outside these gets no route. Otherwise a node could redirect any of this machine's traffic to itself.
   */
  readonly clusterRanges: readonly string[];
  /** The subnets that carry pod traffic without encapsulation. */
  readonly directSubnets: readonly string[];
}

export function planRoutes({ nodes, ownRanges, clusterRanges, directSubnets }: RoutePlanInput): readonly PodRoute[] {
  const isRouted = (range: string): boolean =>
    isWithin(range, clusterRanges) && !isWithin(range, ownRanges) && !ownRanges.some((own) => isWithin(own, [range]));
  return nodes.flatMap(({ spec, status }) => {
    const addresses = (status?.addresses ?? [])
      .filter(({ type, address }) => type === 'InternalIP' && ipNumber(address) !== undefined)
      .map(({ address }) => address)
      .filter((address) => !isWithin(address, ['127.0.0.0/8', '::1/128']));
    return (spec.podCIDRs ?? []).filter(isRouted).flatMap((cidr): readonly PodRoute[] => {
      const first = ipAddressIn(cidr, 0);
      const range = cidr.replace(/^[^/]*/, first);
      const direct = addresses.find(
        (address) => isWithin(address, directSubnets) && ipFamilyOf(address) === ipFamilyOf(range),
      );
      if (direct !== undefined) return [{ range, via: direct }];
      const tunnelTo = addresses.find((address) => ipFamilyOf(address) === 'IPv4');
      return tunnelTo === undefined ? [] : [{ range, via: first, tunnelTo }];
    });
  });
}

/** The MAC address of a node's tunnel endpoint: 10.0.0.7 has 02:f1:0a:00:00:07. */
export function tunnelMacAddress(nodeAddress: string): string {
  return ['02', 'f1', ...nodeAddress.split('.').map((part) => Number(part).toString(16).padStart(2, '0'))].join(':');
}

/** Whether an address, or a whole range, lies in one of the ranges. */
export function isWithin(text: string, ranges: readonly string[]): boolean {
  const inner = parseIpRange(text.includes('/') ? text : `${text}/${ipFamilyOf(text) === 'IPv4' ? 32 : 128}`);
  return ranges
    .map(parseIpRange)
    .some((outer) => inner && outer?.family === inner.family && outer.first <= inner.first && inner.last <= outer.last);
}

/** A node's IPv6 address and pod CIDR in a dual-stack cluster. */
export interface NodeIpv6 {
  /** E.g. `fd00:10:244:1::/64`. */
  readonly podCidr: string;
  readonly nodeAddress: string;
}
