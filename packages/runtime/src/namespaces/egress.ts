/**
 * Egress from the cluster namespaces, for one IP family. TPROXY rules redirect outbound TCP connections to one listener
 * and outbound UDP datagrams to one socket, whose owner forwards the traffic on the host network. Needs nftables and
 * Perl. Other protocols have no egress.
 */
import type { Server } from 'node:net';
import { type EndStep, type IpFamily, OperatingError, endAfter, ipFamilyOf, messageOf } from '@flotilla/base';
import { readScript } from '@flotilla/base/child-process';
import { type TransparentDatagrams, openTransparentDatagrams, openTransparentListener } from './transparent-sockets.ts';
import type { ClusterNamespaces } from './cluster-namespaces.ts';

export interface EgressOptions {
  readonly family: IpFamily;
  /** The cluster's own CIDRs. Those of the other family are ignored. */
  readonly own: readonly string[];
  /** Reachable external CIDRs. Sending to any other address fails at once with "no route". */
  readonly outside: readonly string[];
}

/** The caller closes both parts. */
export interface Egress {
  /** Each connection has its original destination as its local address (`localAddress`, `localPort`). */
  readonly connections: Server;
  readonly datagrams: TransparentDatagrams;
}

/**
 * Per family: the script's first arguments, and the ranges that are never forwarded because on the host they would mean
 * its loopback or its links. `::/64` contains `::1` and `::ffff:127.0.0.1`, which a pod can reach with a raw socket.
 */
const families = {
  IPv4: {
    args: ['ip', '-4', '127.0.0.1'],
    neverForwarded: ['0.0.0.0/8', '127.0.0.0/8', '224.0.0.0/4', '255.255.255.255'],
  },
  IPv6: { args: ['ip6', '-6', '[::1]'], neverForwarded: ['::/64', 'fe80::/10', 'ff00::/8'] },
} as const;

const script = readScript(new URL('./egress.sh', import.meta.url));

/**
 * Redirects egress traffic to sockets in this process.
 * @throws OperatingError `EGRESS_FAILED`
 */
export async function openEgress(
  namespaces: ClusterNamespaces,
  { family, own, outside }: EgressOptions,
): Promise<Egress> {
  const { server, port } = await openTransparentListener(namespaces, family);
  const endings: EndStep[] = [() => void server.close()];
  try {
    const datagrams = await openTransparentDatagrams(namespaces, family);
    endings.push(() => datagrams.close());
    const { args, neverForwarded } = families[family];
    const internal = [...own.filter((range) => ipFamilyOf(range) === family), ...neverForwarded].join(', ');
    await namespaces.run(script, [...args, String(port), String(datagrams.port), internal, ...outside]);
    return { connections: server, datagrams };
  } catch (error) {
    return await endAfter(new OperatingError('EGRESS_FAILED', messageOf(error), { cause: error }), endings);
  }
}
