/**
 * Computes the routes and routing rules that lead into the tunnel, or nowhere. They need no nftables rule, so a flushed
 * ruleset leaks nothing. All functions are pure.
 *
 * The pod and Service ranges are in the main table. The other machines' addresses are in a table of their own, which
 * the rules consult for everything except the {@link outsidePorts}.
 */
import { tunnelAddressIn } from '@flotilla/api';
import { type Correction, type KernelRoute, type Link, wireguard } from '../machine/kernel-network.ts';
import type { Peer, Phase, TunnelEnd } from './tunnel-plan.ts';

/** Everything that a machine needs to set up its end of the tunnel. */
export interface TunnelSetup extends TunnelEnd {
  readonly phase: Phase;
  readonly peers: readonly Peer[];
  /** The addresses of the other machines. */
  readonly machines: readonly string[];
  /** Ports of the node's address that only nodes and pods may use. */
  readonly privatePorts: readonly number[];
}

/** The number of both the routing table and the route protocol. */
export const tunnelTable = '245';

/**
 * The TCP ports that machines reach outside the tunnel, so that a cluster can start and be repaired without it: SSH, the
 * store, the API server and the kubelet. All of them encrypt by themselves.
 */
export const outsidePorts = ['22', '2379-2380', '6443', '10250'] as const;

/** The port of a tunnel that the administrator may run between the same addresses. */
export const usualWireguardPort = 51_820;

/** The packet marks with which `tunnel-rules.ts` makes a reply take the path of its request. */
export const pathMarks = { inside: 0x0400_0000, outside: 0x0800_0000 } as const;

export const rulePriorities = { first: 2_440, last: 2_459 } as const;

/** Returns the address that this machine has for the other machines. */
export function visibleAddressOf({ isBehindNat, nodeAddress, ownRanges }: TunnelEnd): string {
  return isBehindNat ? (tunnelAddressIn(ownRanges) ?? '') : nodeAddress;
}

/**
 * Returns the routing rules by priority, with the exceptions before the rules that they restrict. This machine's own
 * packets are selected by protocol, because the reverse path check of an ARP request must not find the tunnel.
 */
function wantedRules({ phase, isBehindNat, clusterRanges: [pods] }: TunnelSetup): ReadonlyMap<number, string> {
  if (phase === 'sends VXLAN') return new Map();
  const { first, last } = rulePriorities;
  const [skip, enter] = [`goto ${last}`, `lookup ${tunnelTable}`];
  const [icmp, tcp, udp, sctp] = [1, 6, 17, 132];
  const rules = [
    // No machine has its address in this range, so packets for pods are spared the other rules.
    `to ${pods} ${skip}`,
    `fwmark ${pathMarks.inside}/${pathMarks.inside} ${enter}`,
    `fwmark ${pathMarks.outside}/${pathMarks.outside} ${skip}`,
    `iif lo ipproto ${udp} sport ${wireguard.port} ${skip}`,
    // Both ports must match, because any client may draw this one as its source port.
    `iif lo ipproto ${udp} sport ${usualWireguardPort} dport ${usualWireguardPort} ${skip}`,
    ...outsidePorts.flatMap((port) => ['dport', 'sport'].map((end) => `iif lo ipproto ${tcp} ${end} ${port} ${skip}`)),
    // Pods keep the API while the tunnel is down. Behind NAT, a server's own address may be unreachable outside it.
    `ipproto ${tcp} dport 6443 ${isBehindNat ? 'nop' : skip}`,
    `not iif lo ${enter}`,
    ...[icmp, tcp, udp, sctp].map((protocol) => `ipproto ${protocol} ${enter}`),
  ];
  return new Map([[last, 'nop'], ...rules.map((rule, i) => [first + i, rule] as const)]);
}

export interface TunnelRoute extends KernelRoute {
  readonly type: string;
  /** `main`, or the tunnel's table. */
  readonly table: string;
}

function wantedRoutes(setup: TunnelSetup, hasLink: boolean): readonly TunnelRoute[] {
  const { phase, clusterRanges, serviceRange, nodeAddress, machines } = setup;
  const pods = { table: 'main', dst: clusterRanges[0] ?? '' };
  const places = [
    pods,
    // A local client of a Service needs a usable route before its packet is translated. No peer accepts this range.
    { table: 'main', dst: serviceRange, prefsrc: nodeAddress },
    ...machines.map((dst) => ({ table: tunnelTable, dst, prefsrc: visibleAddressOf(setup) })),
  ];
  // While the machine sends through VXLAN, the longer routes to each node's pods take precedence.
  const [entering, guarded] = phase === 'sends VXLAN' ? [[pods], []] : [places, places];
  return [
    ...(hasLink ? entering : []).map((place) => ({ ...place, type: 'unicast', dev: wireguard.name })),
    ...guarded.map(({ table, dst }) => ({ table, dst, type: 'unreachable' })),
  ];
}

/** The metric of the routes that apply while the link is missing or down. */
const fallbackMetric = 4_096;

function routeText({ type, dst, table, dev, prefsrc }: TunnelRoute): string {
  const way = type === 'unicast' ? `dev ${dev}${prefsrc ? ` src ${prefsrc}` : ''}` : `metric ${fallbackMetric}`;
  return `${type} ${dst} table ${table} proto ${tunnelTable} ${way}`;
}

export interface TunnelRouting {
  readonly routes: readonly TunnelRoute[];
  /** The priorities of the tunnel's rules that exist. */
  readonly priorities: readonly number[];
}

const ip = (command: string): Correction => ({ tool: 'ip', command });

/** Returns the commands that give the link its MTU and the node's tunnel address, and bring it up. */
export function tunnelLinkCorrections({ ownRanges }: TunnelEnd, link: Link | undefined, uplink: Link) {
  const [address, mtu] = [tunnelAddressIn(ownRanges), uplink.mtu - wireguard.overheadBytes];
  return [
    ...(link?.mtu === mtu && link.flags.includes('UP') ? [] : [`link set ${wireguard.name} up mtu ${mtu}`]),
    ...(link?.addr_info.some(({ local }) => local === address)
      ? []
      : [`address replace ${address} dev ${wireguard.name}`]),
  ].map(ip);
}

export function routingCorrections(
  setup: TunnelSetup,
  { routes, priorities, hasLink }: TunnelRouting & { readonly hasLink: boolean },
): readonly Correction[] {
  const wanted = new Set(wantedRoutes(setup, hasLink).map(routeText));
  const present = new Set(routes.map(routeText));
  const rules = wantedRules(setup);
  return [
    ...[...present].filter((route) => !wanted.has(route)).map((route) => `route delete ${route}`),
    ...[...wanted].filter((route) => !present.has(route)).map((route) => `route replace ${route}`),
    // systemd-networkd deletes the rules of other programs, except those with this protocol.
    ...[...rules]
      .filter(([priority]) => !priorities.includes(priority))
      .map(([priority, rule]) => `rule add priority ${priority} protocol kernel ${rule}`),
  ].map(ip);
}
