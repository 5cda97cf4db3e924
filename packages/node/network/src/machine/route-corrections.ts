/**
 * Compares the desired VXLAN tunnel and routes to other nodes with the kernel's state, and computes the commands that
 * correct it. All functions here are pure.
 */
import { ipAddressIn, ipNumber } from '@flotilla/base';
import { type PodRoute, tunnelMacAddress } from './route-plan.ts';
import {
  type Correction,
  type KernelNetwork,
  type KernelRoute,
  type Link,
  type NodeRanges,
  findUplink,
  routeProtocol,
  vxlan,
  vxlanOverheadBytes,
} from './kernel-network.ts';

const ip = (command: string): Correction => ({ tool: 'ip', command });
const bridge = (command: string): Correction => ({ tool: 'bridge', command });

/**
 * Returns the commands that set up the given routes and their tunnel, and delete any other route that the kubelet owns.
 * The list is empty if the kernel's state is already correct. With `acceptsVxlan`, the link exists even without a route.
 */
export function routeCorrections(
  routes: readonly PodRoute[],
  node: NodeRanges & { readonly acceptsVxlan?: boolean },
  kernel: KernelNetwork,
): readonly Correction[] {
  const found = kernel.links.find(({ ifname }) => ifname === vxlan.name);
  const isNeeded = node.acceptsVxlan === true || routes.some(({ tunnelTo }) => tunnelTo !== undefined);
  const link = isNeeded && found && isOurTunnel(found, node.nodeAddress) ? found : undefined;
  // If the tunnel link is missing or about to be deleted, treat its routes, neighbor entries and FDB entries as absent,
  // because the kernel removes them with the link.
  const present = link
    ? kernel
    : { ...kernel, neighbors: [], fdb: [], nodeRoutes: kernel.nodeRoutes.filter(({ dev }) => dev !== vxlan.name) };
  return [
    ...(found && !link ? [ip(`link delete ${vxlan.name}`)] : []),
    ...(isNeeded ? [...linkCorrections(link, node, kernel), ...endCorrections(routes, present)] : []),
    ...tableCorrections(routes, present.nodeRoutes),
  ];
}

function isOurTunnel({ address, linkinfo }: Link, nodeAddress: string): boolean {
  const wanted = { id: vxlan.id, port: vxlan.port, local: nodeAddress, learning: false };
  const hasSettings = Object.entries(wanted).every(([name, value]) => linkinfo?.info_data?.[name] === value);
  return hasSettings && address === tunnelMacAddress(nodeAddress);
}

function linkCorrections(link: Link | undefined, node: NodeRanges, kernel: KernelNetwork): readonly Correction[] {
  const { nodeAddress, ownRanges } = node;
  const mtu = findUplink(kernel, nodeAddress).mtu - vxlanOverheadBytes;
  const settings = `id ${vxlan.id} local ${nodeAddress} dstport ${vxlan.port} nolearning noudpcsum`;
  const missing = ownRanges
    .map((range) => ipAddressIn(range, 0))
    .filter((address) => link?.addr_info.some(({ local }) => isSameAddress(local, address)) !== true);
  return [
    ...(link ? [] : [`link add ${vxlan.name} address ${tunnelMacAddress(nodeAddress)} type vxlan ${settings}`]),
    ...(link?.mtu === mtu && link.flags.includes('UP') ? [] : [`link set ${vxlan.name} up mtu ${mtu}`]),
    ...missing.map((address) => `address replace ${address} dev ${vxlan.name}`),
  ].map(ip);
}

/**
 * Returns the commands that correct the tunnel's neighbor and FDB entries. A neighbor entry maps a route's next hop to
 * a MAC address, and an FDB entry maps that MAC address to the remote node.
 */
function endCorrections(routes: readonly PodRoute[], { neighbors, fdb }: KernelNetwork): readonly Correction[] {
  const ends = routes.flatMap(({ via, tunnelTo }) => (tunnelTo === undefined ? [] : [{ via, tunnelTo }]));
  const wantedMacs = new Map(ends.map(({ via, tunnelTo }) => [via, tunnelMacAddress(tunnelTo)]));
  const wantedNodes = new Map(ends.map(({ tunnelTo }) => [tunnelMacAddress(tunnelTo), tunnelTo]));
  const macs = new Map(neighbors.map(({ dst, lladdr }) => [dst, lladdr]));
  const nodes = new Map(fdb.map(({ mac, dst }) => [mac, dst]));
  const dev = `dev ${vxlan.name}`;
  return [
    ...[...macs.keys()].filter((via) => !wantedMacs.has(via)).map((via) => ip(`neighbour delete ${via} ${dev}`)),
    ...[...wantedMacs]
      .filter(([via, mac]) => macs.get(via) !== mac)
      .map(([via, mac]) => ip(`neighbour replace ${via} lladdr ${mac} ${dev}`)),
    ...[...nodes.keys()].filter((mac) => !wantedNodes.has(mac)).map((mac) => bridge(`fdb delete ${mac} ${dev}`)),
    ...[...wantedNodes]
      .filter(([mac, address]) => nodes.get(mac) !== address)
      .map(([mac, address]) => bridge(`fdb replace ${mac} ${dev} dst ${address}`)),
  ];
}

function tableCorrections(routes: readonly PodRoute[], present: readonly KernelRoute[]): readonly Correction[] {
  // Deduplicate by CIDR: if two Nodes claim the same pod CIDR, the kernel can hold only one of their routes.
  const wanted = new Map(routes.map((route) => [route.range, route]));
  const found = new Map(present.map((route) => [route.dst, route]));
  const isInPlace = ({ range, via, tunnelTo }: PodRoute): boolean => {
    const { gateway = '', dev } = found.get(range) ?? {};
    return isSameAddress(gateway, via) && (dev === vxlan.name) === (tunnelTo !== undefined);
  };
  return [
    ...[...found.keys()].filter((dst) => !wanted.has(dst)).map((dst) => `route delete ${dst} proto ${routeProtocol}`),
    ...[...wanted.values()]
      .filter((route) => !isInPlace(route))
      .map(({ range, via, tunnelTo }) => {
        const link = tunnelTo === undefined ? '' : ` dev ${vxlan.name} onlink`;
        return `route replace ${range} proto ${routeProtocol} via ${via}${link}`;
      }),
  ].map(ip);
}

/** Compares two IP addresses by value, because an IPv6 address can be written in several ways. */
function isSameAddress(one: string, other: string): boolean {
  return ipNumber(one) === ipNumber(other);
}
