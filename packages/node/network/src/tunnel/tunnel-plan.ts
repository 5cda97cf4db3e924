/**
 * Turns the Nodes into this machine's WireGuard peers, and decides its stage in the switch from VXLAN. All functions are
 * pure. docs/internals/decisions/the-tunnel.md explains the design.
 *
 * Two machines with addresses are each other's peers, and so are a server and a worker behind NAT. Such a worker reaches
 * every other worker through a server, its _relay_. WireGuard accepts a source address from only one peer, so both ends
 * must choose the same relay. They do, because they compute it from the same Nodes.
 */
import {
  type Node,
  type TunnelReport,
  type TunnelStage,
  hasSwitchedToTunnel,
  isServerNode,
  readTunnelReport,
} from '@flotilla/api';
import { isForbiddenTarget, isInRanges } from '@flotilla/base';
import type { NodeRanges } from '../machine/kernel-network.ts';
import { foreignPodRanges } from '../machine/route-plan.ts';

/** This machine, as far as its tunnel depends on it. */
export interface TunnelEnd extends NodeRanges {
  readonly nodeName: string;
  readonly serviceRange: string;
  readonly isBehindNat: boolean;
}

export interface Peer {
  readonly nodeName: string;
  readonly publicKey: string;
  /** The addresses at which the peer may listen, best first. Empty if it must dial this machine. */
  readonly hosts: readonly string[];
  /** The CIDRs that are sent to the peer and accepted from it. The first is its own pod CIDR. */
  readonly allowedIps: readonly string[];
}

/** Another node that has published a key. */
export interface Member extends TunnelReport {
  readonly nodeName: string;
  readonly publicKey: string;
  readonly podRange: string;
  readonly isServer: boolean;
}

/**
 * Returns the other nodes that have a tunnel, servers first. The API server keeps keys and addresses distinct, but a
 * restored store may not. Then the earlier node of the result keeps them.
 */
export function findMembers(nodes: readonly Node[], end: TunnelEnd): readonly Member[] {
  const own = nodes.find(({ metadata }) => metadata.name === end.nodeName);
  const taken = new Set([own && readTunnelReport(own)?.publicKey, end.nodeAddress]);
  const claim = (value: string): boolean => !taken.has(value) && Boolean(taken.add(value));
  const isUsable = (address: string): boolean =>
    !isForbiddenTarget(address, { onLoopback: false }) &&
    !isInRanges(address, [...end.clusterRanges, end.serviceRange]);
  const order = (node: Node): string => `${isServerNode(node) ? 0 : 1} ${node.metadata.name}`;
  return nodes
    .filter((node) => node !== own)
    .sort((one, other) => (order(one) < order(other) ? -1 : 1))
    .flatMap((node): Member | [] => {
      const report = readTunnelReport(node);
      const [podRange] = foreignPodRanges(node, end);
      if (report?.publicKey === undefined || podRange === undefined || !claim(report.publicKey)) return [];
      const { publicKey, address: offered } = report;
      const address = offered !== undefined && isUsable(offered) && claim(offered) ? offered : undefined;
      return { ...report, nodeName: node.metadata.name, publicKey, podRange, address, isServer: isServerNode(node) };
    });
}

export function planPeers(members: readonly Member[], own: OwnRole): readonly Peer[] {
  const servers = members.filter(({ isServer }) => isServer);
  const isDirect = ({ isServer, address }: Member): boolean =>
    own.isServer || isServer || (!own.isBehindNat && address !== undefined);
  const rangesOf = ({ podRange, address }: Member): string[] => [podRange, ...(address ? [`${address}/32`] : [])];
  const allowedIps = new Map(members.filter(isDirect).map((member) => [member, rangesOf(member)]));
  for (const member of members.filter((one) => !isDirect(one))) {
    const relay = chooseRelay(servers, [own, member]);
    if (relay) allowedIps.get(relay)?.push(...rangesOf(member));
  }
  return [...allowedIps].map(([{ nodeName, publicKey, address, externalAddresses = [] }, ranges]) => ({
    nodeName,
    publicKey,
    hosts: [...(address ? [address] : []), ...(own.isBehindNat ? externalAddresses : [])],
    allowedIps: ranges,
  }));
}

/** This machine as the other nodes see it. `unreached` is what its Node says, and not what it has just observed. */
export interface OwnRole extends Pick<Member, 'nodeName' | 'isServer' | 'unreached'> {
  readonly isBehindNat: boolean;
}

/** Chooses a server that both workers reach. The choice does not depend on their order, and spreads the pairs. */
function chooseRelay(
  servers: readonly Member[],
  pair: readonly Pick<Member, 'nodeName' | 'unreached'>[],
): Member | undefined {
  const common = servers.filter(({ nodeName }) => pair.every(({ unreached = [] }) => !unreached.includes(nodeName)));
  const candidates = common.length > 0 ? common : servers;
  const sum = pair.flatMap(({ nodeName }) => [...Buffer.from(nodeName)]).reduce((total, byte) => total + byte, 0);
  return candidates[sum % candidates.length];
}

/** The phases of the switch from VXLAN to the tunnel. A machine never moves back in this list. */
export type Phase = 'sends VXLAN' | 'accepts VXLAN' | 'tunnel only';

interface PhaseInput {
  readonly phase: Phase;
  readonly nodes: readonly Node[];
  readonly nodeName: string;
  /** True if this machine has completed a handshake with each of its peers, and every other node has a key. */
  readonly isProved: boolean;
}

export function nextPhase({ phase, nodes, nodeName, isProved }: PhaseInput): Phase {
  const stages = nodes
    .filter(({ metadata }) => metadata.name !== nodeName)
    .map((node) => readTunnelReport(node)?.stage ?? 'unable');
  const areAll = (...wanted: readonly TunnelStage[]): boolean => stages.every((stage) => wanted.includes(stage));
  const sends = phase !== 'sends VXLAN' || hasSwitchedToTunnel(nodes) || (isProved && areAll('proved', 'sending'));
  if (!sends) return phase;
  // A node without a tunnel came after the switch, and must not hold VXLAN open.
  return phase === 'tunnel only' || areAll('unable', 'sending') ? 'tunnel only' : 'accepts VXLAN';
}
