/**
 * The way out of a world, for one IP family: the kernel hands the TCP connections that leave the world to one listener,
 * and the UDP datagrams to one socket. The owner of the two sockets forwards the traffic in the machine's network. This
 * needs nftables and Perl. Other protocols have no way out.
 */
import type { Server } from 'node:net';
import { type EndStep, type IpFamily, OperatingError, endAfter, ipFamilyOf, messageOf } from '@flotilla/base';
import { readScript } from '@flotilla/base/child-process';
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

/**
 * The words of the tools for a family, and the ranges that never leave. In the machine's network these would mean its loopback or its links:
 * `::/64` holds `::1` and `::ffff:127.0.0.1`, to which a pod can send by a raw socket.
 */
const families = {
  IPv4: { words: ['ip', '-4', '127.0.0.1'], staying: ['0.0.0.0/8', '127.0.0.0/8', '224.0.0.0/4', '255.255.255.255'] },
  IPv6: { words: ['ip6', '-6', '[::1]'], staying: ['::/64', 'fe80::/10', 'ff00::/8'] },
} as const;

const script = readScript(new URL('./egress.sh', import.meta.url));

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
