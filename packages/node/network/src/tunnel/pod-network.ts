/** Names the two networks that can carry pod traffic between machines, for messages and firewalls. */
import { type Node, hasSwitchedToTunnel } from '@flotilla/api';
import { vxlan, wireguard } from '../machine/kernel-network.ts';

export const podNetworks = {
  encrypted: { title: 'WireGuard', link: wireguard.name, port: wireguard.port },
  plain: { title: 'VXLAN', link: vxlan.name, port: vxlan.port },
} as const;

export type PodNetwork = (typeof podNetworks)[keyof typeof podNetworks];

/** Returns the network that the cluster of these nodes uses. */
export function podNetworkOf(nodes: readonly Node[]): PodNetwork {
  return hasSwitchedToTunnel(nodes) ? podNetworks.encrypted : podNetworks.plain;
}

/** Returns a text such as "UDP port 4789 (VXLAN)". */
export function describePort({ title, port }: PodNetwork): string {
  return `UDP port ${port} (${title})`;
}
