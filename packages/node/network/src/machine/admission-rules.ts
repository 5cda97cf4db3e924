/**
 * Builds the nftables table that lets the machine's own firewall decide on connections to published ports.
 *
 * A firewall filters after DNAT. It would see a pod's address instead of the port that its administrator has opened,
 * and firewalld accepts every connection that was translated. So the first packet of a connection from outside passes
 * through the machine twice:
 *
 *     1. The Service proxy does not translate the packet, and marks it as held. The firewall sees a packet for, say,
 *        port 80 of the machine, as if a program listened there, and drops or accepts it.
 *     2. A chain that runs after the firewall sends an accepted packet to the probe namespace (a network namespace
 *        that is attached like a pod's), which routes it back. This time the proxy translates it.
 *
 * All later packets belong to a tracked connection, and take the normal path. See
 * docs/internals/decisions/the-firewall-decides.md.
 */
import { probeAddressIn } from '@flotilla/api';
import { firewallMarks } from '@flotilla/linux';
import { probeNamespace, vxlan, wireguard } from './kernel-network.ts';
import { type LinkRuleInput, fromPod } from './link-rules.ts';

export const admissionTable = 'ip flotilla-admission';

export interface AdmissionRuleInput extends LinkRuleInput {
  /**
   * The interface index of the link to the network namespace `probeNamespace`. After the firewall has accepted the
   * first packet of a connection from outside, that packet is routed through this namespace. While the index is
   * undefined, no connection from outside can reach a published port.
   */
  readonly probeLinkIndex: number | undefined;
}

const { unchecked, held, admitted } = firewallMarks;

/**
 * Returns the content of {@link admissionTable}. The Service proxy's DNAT runs between the chains `arriving` and
 * `translated`.
 */
export function admissionRules(input: AdmissionRuleInput): string {
  const { ownRanges, clusterRanges, probeLinkIndex } = input;
  const [pods = ''] = clusterRanges;
  const isReturned = `iifname "${probeNamespace}" ip saddr != ${pods}`;
  const isHeld = `ct mark & ${held} != 0 ct status & (dnat | confirmed) == 0`;
  return `
chain arriving {
  type filter hook prerouting priority -120
  ${isReturned} meta l4proto udp ip frag-off set 0 comment "dup forbids fragmentation"
  iifname { "lo", "${vxlan.name}", "${probeNamespace}" } accept
  iifname "${wireguard.name}" ip saddr ${pods} accept
  ${fromPod(input)} accept
  ip saddr ${pods} drop comment "the firewall trusts these addresses"
  ct state new ct mark set ct mark | ${unchecked}
}
chain translated {
  type filter hook prerouting priority -90
  ct mark & ${unchecked} != 0 ct mark set ct mark ^ ${unchecked}
  ${isReturned} ct status dnat ct mark set ct mark | ${admitted}
}
chain send-around {
  ${probeLinkIndex === undefined ? '' : `dup to ${probeAddressIn(ownRanges)} device ${probeLinkIndex}`}
  drop
}
chain ending {
  type filter hook input priority 10000
  ${isHeld} goto send-around
}
chain passing {
  type filter hook forward priority 10000
  ${isHeld} goto send-around
}
chain leaving {
  type filter hook output priority 0
  icmp type redirect drop comment "a held packet for an external IP seems to be routed elsewhere"
}`;
}
