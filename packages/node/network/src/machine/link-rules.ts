/**
 * The nftables tables that limit what the machine takes from its pods' links, and that keep pods out of the tunnel. They know a link by
 * its name and need nothing from the API server. So they are written before any pod starts, and also hold for links that are there already.
 */
import { ipFamilyOf } from '@flotilla/base';
import { type NodeRanges, tunnel } from './kernel-network.ts';

export const linkTable = 'inet flotilla-links';
export const arpTable = 'arp flotilla-links';

/** The maker of the pods' links: the sandbox, the plugin `ptp` as the kubelet configures it for containerd, or the administrator's plugins. */
export type LinkMaker = 'sandbox' | 'ptp' | 'plugins';

export interface LinkRuleInput extends NodeRanges {
  readonly linkMaker: LinkMaker;
  /** The name of the link that has the node's address. It is never a pod's, whatever its name. */
  readonly uplink: string;
}

/** Podman's bridges begin like the sandbox's links. Rules never see the name of a veth that belongs to a bridge, as Docker's do. */
export function fromPod({ linkMaker, uplink }: LinkRuleInput, direction: 'iifname' | 'oifname' = 'iifname'): string {
  const names = linkMaker === 'sandbox' ? `"pod*" ${direction} != "podman*"` : '"veth*"';
  return `${direction} ${names} ${direction} != "${uplink}"`;
}

/** Returns the content of {@link linkTable}. */
export function linkRules(input: LinkRuleInput): string {
  const families = (['IPv4', 'IPv6'] as const).flatMap((family) => {
    const ranges = input.clusterRanges.filter((range) => ipFamilyOf(range) === family);
    return ranges.length === 0 ? [] : [{ ip: family === 'IPv4' ? 'ip' : 'ip6', pods: `{ ${ranges.join(', ')} }` }];
  });
  const inEachFamily = (rule: (ip: string, pods: string) => string): string =>
    families.map(({ ip, pods }) => rule(ip, pods)).join('\n');
  return [addressChains(input), icmpChains(input, inEachFamily), portChains(inEachFamily)].join('\n');
}

type InEachFamily = (rule: (ip: string, pods: string) => string) => string;

/**
 * A pod sends only from its own address, and only to one host. This runs before reassembly, so that a forged fragment can't become part of
 * another sender's datagram. `fib` accepts unspecified and link-local sources. Neighbor discovery does without them: when a pod's probe
 * from its link-local address is dropped, its next packet asks from its real address.
 */
function addressChains(input: LinkRuleInput): string {
  return `
chain check-addresses {
  ip saddr 0.0.0.0/8 drop
  ip6 saddr { ::, fe80::/10 } drop
  fib saddr . iif oif missing drop
  ip daddr 127.0.0.0/8 drop
  icmpv6 type nd-neighbor-solicit accept
  fib daddr type { broadcast, multicast } drop
}
chain arriving {
  type filter hook prerouting priority -450
  ${fromPod(input)} goto check-addresses
}`;
}

/** A machine believes a lower path MTU for any destination. So a pod may report one only to a pod, for a tracked connection. */
function icmpChains(input: LinkRuleInput, inEachFamily: InEachFamily): string {
  return `
chain check-path-mtu {
  ct status snat drop
  fib daddr type local drop
  ${inEachFamily((ip, pods) => `ct state related ${ip} daddr ${pods} accept`)}
  drop
}
chain check-icmp {
  icmp type { redirect, router-advertisement } drop
  icmpv6 type { nd-redirect, nd-router-advert, nd-router-solicit } drop
  icmp type destination-unreachable icmp code 4 goto check-path-mtu
  icmpv6 type packet-too-big goto check-path-mtu
}
chain tracked {
  type filter hook prerouting priority -150
  meta l4proto { icmp, icmpv6 } ${fromPod(input)} goto check-icmp
}`;
}

/**
 * Pods reach the ports of the tunnel and of DHCP clients only at other pods, because nobody knows all addresses of all nodes. These chains
 * run after the DNAT of Services, whose masquerading would make any client look like a node.
 *
 * They don't look at the VXLAN header. With `UDP_SEGMENT`, a pod sends many datagrams as one packet, and rules see only the first.
 */
function portChains(inEachFamily: InEachFamily): string {
  const ports = `udp dport { ${tunnel.port}, 68, 546 }`;
  return `
chain check-target {
  ${inEachFamily((ip, pods) => `${ip} daddr ${pods} accept`)}
  ${inEachFamily((ip, pods) => `${ip} saddr ${pods} drop`)}
  udp dport ${tunnel.port} ct status dnat drop
}
chain passing {
  type filter hook forward priority -20
  ${ports} goto check-target
}
chain check-sender {
  ${inEachFamily((ip, pods) => `${ip} saddr ${pods} drop\n${ip} daddr ${pods} drop`)}
  udp dport ${tunnel.port} ct status dnat drop
}
chain ending {
  type filter hook input priority -20
  ${ports} goto check-sender
}`;
}

/**
 * Returns the content of {@link arpTable}. The kernel makes a neighbor entry for the sender of each request, except for an address probe
 * (RFC 5227), which it only answers. So every request of a pod is turned into a probe. A reply counts only if the machine has asked for
 * that address on that link, and the machine asks only for the address that it routes there.
 */
export function arpRules(input: LinkRuleInput): string {
  return `
set asked { type iface_index . ipv4_addr; flags dynamic,timeout; timeout 10s; }
chain check-arp {
  arp operation request arp saddr ip set 0.0.0.0 accept
  arp operation reply meta iif . arp saddr ip @asked accept
  drop
}
chain arriving {
  type filter hook input priority 0
  ${fromPod(input)} goto check-arp
}
chain leaving {
  type filter hook output priority 0
  ${fromPod(input, 'oifname')} arp operation request update @asked { meta oif . arp daddr ip }
}`;
}
