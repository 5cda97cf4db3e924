/**
 * Builds the nftables table that depends on the list of nodes. It masquerades pod egress, and restricts which hosts may
 * send into the VXLAN tunnel.
 */
import { ipFamilyOf } from '@flotilla/base';
import { type NodeRanges, vxlan, wireguard } from './kernel-network.ts';

export const nodeTable = 'inet flotilla-pods';

export interface NodeRuleInput extends NodeRanges {
  /** The IPv4 addresses of all nodes. */
  readonly peers: readonly string[];
  /** Ports of the node's address that only nodes and pods may use. */
  readonly privatePorts: readonly number[];
}

/**
 * Returns the content of {@link nodeTable}. Egress traffic is masqueraded with the host's address. Non-pod traffic into
 * the tunnel is masqueraded with the tunnel's address, so that replies return through the tunnel. Only nodes may send
 * into the tunnel, and only to this node's registered address, because any other sender could forge the packets of any
 * pod. The TCP MSS is clamped to the tunnel's MTU, because many clients never receive the ICMP message about a lower
 * MTU.
 */
export function nodeRules({ nodeAddress, ownRanges, clusterRanges, peers, privatePorts }: NodeRuleInput): string {
  const masquerading = ownRanges.flatMap((own) => {
    const ip = ipFamilyOf(own) === 'IPv4' ? 'ip' : 'ip6';
    const pods = `{ ${clusterRanges.filter((range) => ipFamilyOf(range) === ipFamilyOf(own)).join(', ')} }`;
    return [
      `${ip} saddr ${own} ${ip} daddr != ${pods} fib daddr type unicast goto egress`,
      `oifname "${vxlan.name}" ${ip} saddr != ${pods} masquerade`,
    ];
  });
  const tunneled = `udp dport ${vxlan.port} @th,96,24 ${vxlan.id}`;
  const podRanges = clusterRanges.filter((range) => ipFamilyOf(range) === 'IPv4');
  const strangers = ['ip saddr != @nodes', ...podRanges.map((range) => `ip saddr != ${range}`)].join(' ');
  return `
set nodes { type ipv4_addr; elements = { ${[...new Set([nodeAddress, ...peers])].sort().join(', ')} }; }
chain egress {
  ${egressRules((ports) => (ports === '' ? 'masquerade' : `masquerade to ${ports}`), privatePorts)}
}
chain leaving {
  type nat hook postrouting priority 110
  ${masquerading.join('\n')}
}
chain masqueraded {
  type filter hook postrouting priority 120
  ${fromOwnUdpPort(privatePorts)} ct state new ct status snat ip saddr ${nodeAddress} drop comment "a port that was drawn after a collision"
}
chain passing {
  type filter hook forward priority -10
  ${tunneled} ip daddr @nodes drop
  oifname "${vxlan.name}" tcp flags syn tcp option maxseg size set rt mtu
  iifname "${vxlan.name}" tcp flags syn tcp option maxseg size set rt mtu
}
chain ending {
  type filter hook input priority 0
  ${tunneled} ip saddr != @nodes drop
  ${tunneled} ip daddr != ${nodeAddress} drop
  ${tunneled} meta nfproto ipv6 drop
  ${privatePorts.map((port) => `meta l4proto { tcp, udp } th dport ${port} ct direction original ${strangers} drop`).join('\n')}
}`;
}

const fromOwnUdpPort = (privatePorts: readonly number[]): string =>
  `udp sport { ${[...new Set([vxlan.port, wireguard.port, ...privatePorts])].join(', ')} }`;

/**
 * Returns the rules that give a pod's connection the machine's address.
 *
 * The kernel preserves the source port if it can. A pod that sent from a tunnel's port to every port of another node
 * would therefore receive that node's tunnel traffic as replies. To prevent that, these source ports and the UDP ports in
 * `privatePorts` are always rewritten to high ports. TCP source ports 600 to 1023 are preserved, because NFS servers
 * require them.
 * @param translate returns the statement that translates to the given ports, such as `:1-9`, or to any if they are empty
 */
export function egressRules(translate: (ports: string) => string, privatePorts: readonly number[]): string {
  const toHighPort = translate(':32768-65535');
  return `${fromOwnUdpPort(privatePorts)} ${toHighPort}
  tcp sport != 600-1023 ${toHighPort}
  ${translate('')}`;
}
