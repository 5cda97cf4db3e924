/**
 * Builds the nftables tables that restrict which packets the machine accepts from its pods' links, and that stop pods
 * from injecting packets into the VXLAN tunnel. The rules match links by name and need nothing from the API server.
 * They can therefore be written before any pod starts, and also apply to links that already exist.
 */
import { ipFamilyOf } from '@flotilla/base';
import { type NodeRanges, vxlan } from './kernel-network.ts';

export const linkTable = 'inet flotilla-links';
export const arpTable = 'arp flotilla-links';

/**
 * The component that creates the pods' links: the sandbox runtime, the `ptp` CNI plugin that the kubelet configures for
 * containerd, or the administrator's own CNI plugins.
 */
export type LinkMaker = 'sandbox' | 'ptp' | 'plugins';

export interface LinkRuleInput extends NodeRanges {
  readonly linkMaker: LinkMaker;
  /**
   * The name of the link that has the node's address. It is never treated as a pod's link, even if its name looks like
   * one.
   */
  readonly uplink: string;
}

/**
 * Returns the nftables expression that matches a pod's link by name. `podman*` is excluded because Podman's bridges
 * also match the sandbox's `pod*`. Docker's `veth*` links need no exclusion, because the rules never see the name of a
 * veth that is attached to a bridge.
 */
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
 * Returns the chains that allow a pod to send only from its own address, and only to unicast destinations. They run
 * before IP reassembly, so that a forged fragment cannot become part of another sender's datagram. Unspecified and
 * link-local sources are dropped explicitly, because the `fib` check accepts them. Neighbor discovery still works: if a
 * pod's solicitation from its link-local address is dropped, its next packet triggers one from its real address.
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

/**
 * Returns the chains that filter ICMP from pods. The kernel would believe a forged "packet too big" message, and lower
 * its path MTU for any destination. So a pod may send that message only to another pod, and only about a tracked
 * connection.
 */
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
 * Returns the chains that let pods send to the VXLAN and DHCP client ports only if the destination is another pod.
 * Blocking only the nodes' addresses would not work, because not all addresses of all nodes are known. The chains run
 * after the DNAT of Services, whose masquerading would make any client look like a node.
 *
 * The rules do not inspect the VXLAN header. With `UDP_SEGMENT`, a pod can send many datagrams as one packet, and the
 * rules see only the first.
 */
function portChains(inEachFamily: InEachFamily): string {
  const ports = `udp dport { ${vxlan.port}, 68, 546 }`;
  return `
chain check-target {
  ${inEachFamily((ip, pods) => `${ip} daddr ${pods} accept`)}
  ${inEachFamily((ip, pods) => `${ip} saddr ${pods} drop`)}
  udp dport ${vxlan.port} ct status dnat drop
}
chain passing {
  type filter hook forward priority -20
  ${ports} goto check-target
}
chain check-sender {
  ${inEachFamily((ip, pods) => `${ip} saddr ${pods} drop\n${ip} daddr ${pods} drop`)}
  udp dport ${vxlan.port} ct status dnat drop
}
chain ending {
  type filter hook input priority -20
  ${ports} goto check-sender
}`;
}

/**
 * Returns the content of {@link arpTable}, which prevents ARP spoofing by pods. The kernel creates a neighbor entry for
 * the sender of each ARP request, except for an address probe (RFC 5227), which it only answers. So every request from
 * a pod is rewritten into a probe. A reply is accepted only if the machine has requested that address on that link, and
 * the machine requests only the address that it routes to that link.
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
