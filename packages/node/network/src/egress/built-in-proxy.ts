/**
 * The built-in egress provider, which needs only nftables and Perl. TPROXY rules redirect the pods' TCP and UDP traffic
 * to this process, which forwards it through ordinary sockets on the host. Other protocols, such as ICMP echo, are not
 * forwarded.
 */
import { type EndStep, endAfter, endAll } from '@flotilla/base';
import { readScript } from '@flotilla/base/child-process';
import type { Provider } from './provider.ts';
import { createTcpProxy } from './tcp-proxy.ts';
import { openPacketRelay, openTransparentListener } from './transparent-sockets.ts';
import { createUdpProxy } from './udp-proxy.ts';

const rules = readScript(new URL('./tproxy-rules.sh', import.meta.url));

const families = {
  IPv4: { syntax: ['ip', '-4', 'ipv4_addr', '127.0.0.1'], logGroup: '4' },
  IPv6: { syntax: ['ip6', '-6', 'ipv6_addr', '[::1]'], logGroup: '6' },
} as const;

export const startBuiltInProxy: Provider = async (context) => {
  const { syntax, logGroup } = families[context.family];
  const relay = await openPacketRelay(context, logGroup);
  const endings: EndStep[] = [() => relay.close()];
  try {
    const { server, port } = await openTransparentListener(context);
    const [tcp, udp] = [createTcpProxy(server, relay, context), createUdpProxy(relay, context)];
    endings.push(tcp.close, udp.close);
    relay.receive({ syn: tcp.connect, datagram: udp.forward });
    const ports = [port, relay.udpPort].map(String);
    await context.gateway.run(rules, [...syntax, ...ports, logGroup, context.internal.join(', ')]);
    return { ended: relay.ended, close: () => endAll(endings) };
  } catch (error) {
    return await endAfter(error, endings);
  }
};
