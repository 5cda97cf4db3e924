/**
 * Builds the tunnel's nftables table. It gives packets a source address that the peers accept, and makes a connection
 * keep its path: one that a machine opened outside the tunnel, for example while it booted, is answered outside, and one
 * that has used the tunnel never leaves it, even after the other machine was removed.
 */
import { tunnelAddressIn } from '@flotilla/api';
import { probeNamespace, vxlan, wireguard } from '../machine/kernel-network.ts';
import { portsForPods } from '../machine/machine-firewall.ts';
import { egressRules } from '../machine/node-rules.ts';
import { type TunnelSetup, outsidePorts, pathMarks, usualWireguardPort, visibleAddressOf } from './tunnel-routes.ts';

/** Conntrack mark bits that record how the packets of a connection's client have come or gone. */
const [cameOutside, cameInside, wentInside] = [0x0200_0000, 0x0400_0000, 0x0800_0000];

/** An ICMP error does not count. It goes through the tunnel even if it is about a connection outside, such as the tunnel's own. */
const fromClient = 'ct direction original ct state != related';

const has = (bit: number): string => `ct mark & ${bit} != 0`;
const note = (bit: number): string => `ct mark set ct mark | ${bit}`;
const send = (mark: number): string => `meta mark set meta mark | ${mark}`;

/**
 * Returns the content of the tunnel's table.
 * @param uplink the name of the link that has the machine's address
 */
export function tunnelRules(setup: TunnelSetup, uplink: string): string {
  const { machines } = setup;
  return `
set machines { type ipv4_addr; ${machines.length > 0 ? `elements = { ${machines.join(', ')} };` : ''} }
${pathChains(setup, uplink)}
${sourceChains(setup, uplink)}
${setup.isBehindNat ? ownPortChains(setup) : ''}
chain passing {
  type filter hook forward priority -10
  oifname "${wireguard.name}" tcp flags syn tcp option maxseg size set rt mtu
  iifname "${wireguard.name}" tcp flags syn tcp option maxseg size set rt mtu
}`;
}

/**
 * A connection to the node's address gets `cameOutside` only from its first packet, so a forged packet can't lure replies
 * out of the tunnel. Any other, such as one that this machine forwards as another's gateway, never uses the tunnel. The
 * mark on a packet from outside lets it pass a strict reverse path filter. `unrouted` repeats the exceptions of the routing
 * rules, so that nothing else leaves in clear while those or their routes are missing.
 */
function pathChains({ phase, nodeAddress, serviceRange, clusterRanges: [pods] }: TunnelSetup, uplink: string): string {
  if (phase === 'sends VXLAN') return '';
  return `
chain arriving {
  type filter hook prerouting priority -80
  iifname "${uplink}" ip saddr ${pods} drop
  ct direction reply ct mark & ${cameOutside | cameInside} == ${cameOutside} ${send(pathMarks.outside)}
  ip saddr != @machines accept
  iifname "${wireguard.name}" ${fromClient} ${note(cameInside)}
  iifname "${wireguard.name}" accept
  ${fromClient} ct original ip daddr != { ${nodeAddress}, ${pods} } ${note(cameOutside)}
  iifname "${probeNamespace}" accept
  udp dport ${wireguard.port} accept
  ip daddr ${nodeAddress} tcp dport { ${outsidePorts.join(', ')} } accept
  ip daddr != @machines ${send(pathMarks.outside)}
  ct state new ${note(cameOutside)}
}
chain answering {
  type route hook output priority -150
  ct direction reply ${has(cameInside)} ${send(pathMarks.inside)} accept
  ct direction reply ${has(cameOutside)} ${send(pathMarks.outside)}
}
chain leaving {
  type filter hook postrouting priority 120
  oifname "${wireguard.name}" ip daddr @machines ${fromClient} ${note(wentInside)}
  oifname != "${uplink}" accept
  udp sport ${wireguard.port} accept
  ip daddr { ${pods}, ${serviceRange} } drop
  ct direction original ${has(wentInside)} drop
  ct direction reply ${has(cameInside)} drop
  ct direction original ip daddr @machines meta mark & ${pathMarks.outside} == 0 goto unrouted
}
chain unrouted {
  udp sport ${usualWireguardPort} udp dport ${usualWireguardPort} accept
  tcp dport { ${outsidePorts.join(', ')} } accept
  tcp sport { ${outsidePorts.join(', ')} } accept
  meta l4proto { icmp, tcp, udp, sctp } drop
}`;
}

/**
 * These chains come before those that masquerade, and name the address instead. The kernel would end a masqueraded
 * connection when the switch gives it another link. Packets that a server only relays stay as they are.
 */
function sourceChains(setup: TunnelSetup, uplink: string): string {
  const { phase, ownRanges, clusterRanges, privatePorts } = setup;
  const [pods] = clusterRanges;
  const visible = visibleAddressOf(setup);
  const beforeSwitch = `oifname "${uplink}" ip daddr @machines fib saddr type != local goto to-machine`;
  return `
chain to-machine {
  ${egressRules((ports) => `snat to ${visible}${ports}`, privatePorts)}
}
chain translating {
  type nat hook postrouting priority 90
  iifname "${wireguard.name}" ct status & dnat == 0 accept
  oifname { "${wireguard.name}", "${vxlan.name}" } ip daddr ${pods} ip saddr != ${pods} snat to ${tunnelAddressIn(ownRanges)}
  oifname "${wireguard.name}" ip daddr != ${pods} ip saddr != ${visible} goto to-machine
  ${phase === 'sends VXLAN' ? beforeSwitch : ''}
}`;
}

/** Behind NAT, the node's address is its tunnel address, but Flotilla's programs listen at the machine's address. */
function ownPortChains(setup: TunnelSetup): string {
  const rule = `ip daddr ${visibleAddressOf(setup)} tcp dport { ${portsForPods.join(', ')} } dnat to ${setup.nodeAddress}`;
  return ['prerouting', 'output']
    .map((hook) => `chain own-ports-${hook} { type nat hook ${hook} priority -90; ${rule}; }`)
    .join('\n');
}
