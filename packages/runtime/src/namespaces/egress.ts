/**
 * The way out of a world, for one IP family: the kernel hands the TCP connections that leave the world to one listener,
 * and the UDP datagrams to one socket. The owner of the two sockets forwards the traffic in the machine's network. This
 * needs nftables and Perl. Other protocols have no way out.
 */
import type { Server } from 'node:net';
import { type EndStep, type IpFamily, OperatingError, endAfter, ipFamilyOf, messageOf } from '@flotilla/base';
import { type TransparentDatagrams, openTransparentDatagrams, openTransparentListener } from './transparent-sockets.ts';
import type { ClusterNamespaces } from './cluster-namespaces.ts';

export interface EgressOptions {
  readonly family: IpFamily;
  /** Ranges whose addresses are in the world. Those of the other family are left aside. */
  readonly own: readonly string[];
  /** Ranges to which the way leads. A sender to any other address hears at once that there is no route. */
  readonly outside: readonly string[];
}

/** The caller closes both parts. */
export interface Egress {
  /** Its connections have the original destination as their local address (`localAddress`, `localPort`). */
  readonly connections: Server;
  readonly datagrams: TransparentDatagrams;
}

/** The mark that leads a packet to the sockets, and the routing table that does it. */
const mark = 1;
const routes = 100;

/**
 * The words of the tools for a family, and the ranges that never leave. In the machine's network these would mean its loopback or its links:
 * `::/64` holds `::1` and `::ffff:127.0.0.1`, to which a pod can send by a raw socket.
 */
const families = {
  IPv4: { words: ['ip', '-4', '127.0.0.1'], staying: ['0.0.0.0/8', '127.0.0.0/8', '224.0.0.0/4', '255.255.255.255'] },
  IPv6: { words: ['ip6', '-6', '[::1]'], staying: ['::/64', 'fe80::/10', 'ff00::/8'] },
} as const;

/**
 * A bridge must not filter its frames like packets: they would pass these rules too early, and the socket that was chosen for them is forgotten. A
 * kept world has the rules and routes of its earlier owner, which are replaced.
 */
const script = `set -e
ip=$1 family=$2 loopback=$3 tcp=$4 udp=$5 staying=$6
shift 6
nft -f - <<END
add table $ip way-out
delete table $ip way-out
table $ip way-out {
  chain leaving {
    type filter hook prerouting priority mangle;
    $ip daddr { $staying } accept
    meta l4proto tcp tproxy to $loopback:$tcp meta mark set ${mark} accept
    meta l4proto udp tproxy to $loopback:$udp meta mark set ${mark} accept
  }
}
END
bridged=/proc/sys/net/bridge/bridge-nf-call-$ip"tables"
if [ -e $bridged ]; then echo 0 > $bridged; fi
if [ -z "$(ip $family rule list table ${routes})" ]; then ip $family rule add fwmark ${mark} lookup ${routes}; fi
# A table that never had a route cannot be flushed.
{ echo route replace local default dev lo table ${routes}; echo route flush table ${routes}
  for range; do echo route replace local "$range" dev lo table ${routes}; done; } | ip $family -batch -`;

/** @throws OperatingError `EGRESS_FAILED` with what is missing */
export async function openEgress(
  namespaces: ClusterNamespaces,
  { family, own, outside }: EgressOptions,
): Promise<Egress> {
  const { server, port } = await openTransparentListener(namespaces, family);
  const endings: EndStep[] = [() => void server.close()];
  try {
    const datagrams = await openTransparentDatagrams(namespaces, family);
    endings.push(() => datagrams.close());
    const { words, staying } = families[family];
    const kept = [...own.filter((range) => ipFamilyOf(range) === family), ...staying].join(', ');
    await namespaces.run(script, [...words, String(port), String(datagrams.port), kept, ...outside]);
    return { connections: server, datagrams };
  } catch (error) {
    return await endAfter(new OperatingError('EGRESS_FAILED', messageOf(error), { cause: error }), endings);
  }
}
