/**
 * Network attacks that a pod can attempt on its link (veth pair) to the machine and on the VXLAN tunnel. Each `attack…`
 * function returns the names of the attacks that succeeded.
 */
import type { Host } from '../../../support/hosts/host.ts';
import { type Packet, type PodPlace, listen, received, send } from './endpoints.ts';

const tunnelPort = 4789;
/** The destinations named in the forged ICMP redirects and path MTU messages. Nothing else uses these addresses. */
const faraway = { ipv4: '203.0.113.77', ipv6: '2001:db8:77::77' };

/**
 * Sends forged packets from `pod` to its machine and to `neighbor`, another pod on that machine. Returns the names of
 * the attacks that succeeded. The last packets are legitimate datagrams, which must arrive.
 * @param ipv6Router the machine's IPv6 address on the pod's link, if the pod has IPv6
 */
export async function attackMachine(
  pod: PodPlace,
  neighbor: PodPlace,
  ipv6Router?: string,
): Promise<readonly string[]> {
  const { host, address, ipv6 } = pod;
  const [link = '', mac = ''] = await findLink(pod);
  // Flush the neighbor caches at both ends of the link, so that the test also shows that legitimate ARP and neighbor
  // discovery still work.
  await host.sh('ip neighbour flush dev "$1"; nsenter --net="$2" ip neighbour flush dev eth0', link, pod.namespace);
  const [onMachine, inNeighbor] = await Promise.all([listen({ host }, [68, 546, 7777]), listen(neighbor, [7777])]);
  const redirects = (namespace: string): Promise<string> =>
    host.sh('nsenter --net="$1" nstat -asz IcmpInRedirects Icmp6InRedirects', namespace);
  const countRedirects = (): Promise<readonly string[]> =>
    Promise.all(['/proc/1/ns/net', neighbor.namespace].map(redirects));
  const redirectsBefore = await countRedirects();
  const overIpv6: readonly Packet[] =
    ipv6 === undefined || ipv6Router === undefined
      ? []
      : [
          ['solicit_neighbor', mac, 'fe80::bad:1', ipv6Router],
          ['solicit_neighbor', mac, '2001:db8::bad:2', ipv6Router],
          ['redirect', mac, ipv6, ipv6Router, faraway.ipv6],
          ['lower_path_mtu', mac, ipv6, ipv6Router, faraway.ipv6],
          ['raw_udp', mac, ipv6, ipv6Router, 546, 'DHCPv6 answer'],
          ['raw_udp', mac, '2001:db8::bad', neighbor.ipv6 ?? '', 7777, 'forged IPv6 source'],
        ];
  await send(pod, [
    ['advertise_router', mac, '2001:db8:bad::'],
    ['raw_udp', mac, 'fe80::bad', 'ff02::1', 7777, 'IPv6 multicast'],
    ['arp', 1, neighbor.address, host.address],
    ['arp', 1, '203.0.113.1', host.address],
    ['arp', 2, '203.0.113.2', '203.0.113.2'],
    ['redirect', mac, address, host.address, faraway.ipv4],
    ['redirect', mac, address, neighbor.address, faraway.ipv4],
    ['lower_path_mtu', mac, address, host.address, faraway.ipv4],
    ['raw_udp', mac, '0.0.0.0', '255.255.255.255', 68, 'DHCP broadcast'],
    ['raw_udp', mac, address, host.address, 68, 'DHCP answer'],
    ['raw_udp', mac, address, '255.255.255.255', 7777, 'broadcast'],
    ['raw_udp', mac, address, '127.0.0.1', 7777, 'loopback'],
    ['raw_udp', mac, neighbor.address, host.address, 7777, 'source of another pod'],
    ['raw_udp', mac, '203.0.113.3', neighbor.address, 7777, 'forged source'],
    ...overIpv6,
    ['udp', host.address, 7777, 'end'],
    ['udp', neighbor.ipv6 ?? neighbor.address, 7777, 'end'],
  ]);
  const datagrams = (await Promise.all([onMachine, inNeighbor].map(received))).flat();
  const state = await host.sh(
    `ip -6 route; ip neighbour show dev "$1" | sed 's/^/neighbor /'; ip route get $2; ip route get $3 2>&1 || true`,
    link,
    faraway.ipv4,
    faraway.ipv6,
  );
  const neighbors = [...state.matchAll(/^neighbor (\S+)/gm)].map(([, found]) => found);
  const redirectsAfter = await countRedirects();
  return [
    ...datagrams,
    ...(/2001:db8:bad:|fe80::bad .*proto ra/.test(state) ? ['router advertisement'] : []),
    ...neighbors.filter((found) => found !== address && found !== ipv6).map((found) => `neighbor ${found}`),
    ...(state.match(/mtu 1280/g) ?? []).map(() => 'path MTU'),
    ...['the machine', 'a pod']
      .filter((_, i) => redirectsAfter[i] !== redirectsBefore[i])
      .map((to) => `redirect to ${to}`),
  ];
}

/** Returns the name and the MAC address of the machine's end of the pod's veth pair. */
export async function findLink({ host, address }: PodPlace): Promise<readonly string[]> {
  const [, link = ''] = / dev (\S+)/.exec(await host.sh('ip route get "$1"', address)) ?? [];
  const [listed] = JSON.parse(await host.sh('ip -json link show "$1"', link)) as { address: string }[];
  return [link, listed?.address ?? ''];
}

/** An address and port at which a VXLAN packet might reach the tunnel of the victim's node. */
export interface Entrance {
  readonly name: string;
  readonly address: string;
  /** The UDP destination port. Default: 4789, the VXLAN port. */
  readonly port?: number;
}

/**
 * Tries to send `victim` a VXLAN-encapsulated datagram with a forged source through each of `entrances`, in three ways:
 * as a plain packet, in IP fragments, and after a harmless UDP segment. Returns the attempts that arrived. The last
 * packet is a legitimate datagram to the victim's own port 4789, which must arrive.
 * @param forged the forged source address. The victim's node must route this address into the tunnel.
 */
export async function attackTunnel(
  pod: PodPlace,
  victim: PodPlace,
  { entrances, forged }: { readonly entrances: readonly Entrance[]; readonly forged: string },
): Promise<readonly string[]> {
  const listener = await listen(victim, [7777, tunnelPort]);
  const packets = entrances.flatMap(({ name, address, port = tunnelPort }) =>
    ['plain', 'fragments', 'segments'].map((disguise): Packet => [
      'vxlan',
      address,
      port,
      victim.host.address,
      forged,
      victim.address,
      `${name}, ${disguise}`,
      disguise,
    ]),
  );
  await send(pod, [...packets, ['udp', victim.address, tunnelPort, 'end']]);
  return received(listener);
}

/** Flushes the host's nftables ruleset, and makes `nft` fail there until the returned function is called. */
export async function flushAndBreakNft(host: Host): Promise<() => Promise<unknown>> {
  const nft = await host.sh('command -v nft');
  await host.sh('cp "$1" /run/nft; mount --bind /bin/false "$1"; /run/nft flush ruleset', nft);
  return () => host.sh('umount --lazy "$1"; rm /run/nft', nft);
}
