/**
 * Tests the built-in egress proxy: the packets that it builds, and its TCP and UDP forwarding between a fake packet
 * relay and real sockets on the host.
 */
import { type RemoteInfo, createSocket } from 'node:dgram';
import { once } from 'node:events';
import { type Socket, createServer } from 'node:net';
import { text } from 'node:stream/consumers';
import { until } from '@flotilla/base/test/support/until';
import t, { type Test } from 'tap';
import { createManualClock } from '@flotilla/base';
import { createRecordingLogger } from '@flotilla/base/test/support/bench';
import { type Syn, datagramRejection, parseSyn, synPacket, synRejection } from '../../dist/egress/packets.js';
import type { ProviderContext } from '../../dist/egress/provider.js';
import { createTcpProxy } from '../../dist/egress/tcp-proxy.js';
import type { PacketRelay } from '../../dist/egress/transparent-sockets.js';
import { createUdpProxy } from '../../dist/egress/udp-proxy.js';
import { awaitEnd, connectTo, findClosedPort, receive, squeezeBudget, startServer } from '../support/sockets.ts';

const bytes = (hex: string): Buffer => Buffer.from(hex.replaceAll(' ', ''), 'hex');
const hex16 = (value: number): string => value.toString(16).padStart(4, '0');

/** Replaces the `....` in a hex message with its RFC 1071 checksum, which also covers the optional pseudo-header. */
function withChecksum(message: string, pseudoHeader = ''): string {
  const words = (pseudoHeader + message.replace('....', '0000')).replaceAll(' ', '').match(/.{4}/g) ?? [];
  let sum = words.reduce((total, word) => total + Number.parseInt(word, 16), 0);
  while (sum > 0xff_ff) sum = (sum & 0xff_ff) + (sum >> 16);
  return message.replace('....', hex16(~sum & 0xff_ff));
}

const ipv4 = { pod: '0af40005', target: 'c0000201' };
const ipv6 = { pod: 'fd000000000000000000000000000005', target: '00640000000000000000000000000001' };
/** A TCP SYN segment from port 40000 to port 443, with the highest possible sequence number and an MSS option. */
const segment = '9c40 01bb ffffffff 00000000 6002 faf0 .... 0000 020405b4';
const unsummed = segment.replace('....', '1234');
const syn4 = parseSyn(bytes(`46 00 0030 abcd 4000 3f 06 1111 ${ipv4.pod} ${ipv4.target} 01010100 ${unsummed}`)) as Syn;
const syn6 = parseSyn(bytes(`60012345 0018 06 3f ${ipv6.pod} ${ipv6.target} ${unsummed}`)) as Syn;
const packet4 = `45 00 002c 0000 0000 40 06 0000 ${ipv4.pod} ${ipv4.target} ${withChecksum(segment, `${ipv4.pod}${ipv4.target} 0006 0018`)}`;
const packet6 = `60000000 0018 06 40 ${ipv6.pod} ${ipv6.target} ${withChecksum(segment, `${ipv6.pod}${ipv6.target} 0006 0018`)}`;

t.test('parseSyn reads IPv4 and IPv6 SYNs, and synPacket rebuilds them with a valid checksum', async (t) => {
  const expected = (source: string, target: string) => ({
    source: { host: source, port: 40_000 },
    target: { host: target, port: 443 },
    segment: bytes(unsummed),
  });
  t.strictSame([syn4, syn6], [expected('10.244.0.5', '192.0.2.1'), expected('fd00::5', '64::1')]);
  t.strictSame([synPacket(syn4), synPacket(syn6)], [bytes(packet4), bytes(packet6)]);
  t.ok(parseSyn(bytes(packet4).subarray(0, 40)), 'a header without options is enough');
  const others = [Buffer.alloc(0), bytes(packet4).subarray(0, 39), bytes(packet6.replace('0018 06', '0018 2c'))];
  t.strictSame(others.map(parseSyn), [undefined, undefined, undefined]);
});

t.test('synRejection answers a refused connection with a TCP reset that acknowledges the SYN', async (t) => {
  const reset = (addresses: string): string =>
    `${addresses} ${withChecksum('01bb 9c40 00000000 00000000 5014 0000 .... 0000', `${addresses} 0006 0014`)}`;
  t.strictSame(
    synRejection(syn4, 'ECONNREFUSED'),
    bytes(`45 00 0028 0000 0000 40 06 0000 ${reset(ipv4.target + ipv4.pod)}`),
  );
  t.strictSame(synRejection(syn6, 'ECONNREFUSED'), bytes(`60000000 0014 06 40 ${reset(ipv6.target + ipv6.pod)}`));
});

t.test(
  'the egress proxy reports an unreachable target or a refused datagram to the pod with the matching ICMP error',
  async (t) => {
    const icmp4 = (code: string, quoted: string): Buffer => {
      const message = withChecksum(`03 ${code} .... 00000000 ${quoted}`);
      return bytes(
        `45 00 ${hex16(28 + bytes(quoted).length)} 0000 0000 40 01 0000 ${ipv4.target} ${ipv4.pod} ${message}`,
      );
    };
    const icmp6 = (code: string, quoted: string): Buffer => {
      const [length, addresses] = [hex16(8 + bytes(quoted).length), ipv6.target + ipv6.pod];
      const message = withChecksum(`01 ${code} .... 00000000 ${quoted}`, `${addresses} 003a ${length}`);
      return bytes(`60000000 ${length} 3a 40 ${addresses} ${message}`);
    };
    for (const [error, code4, code6] of [
      ['ENETUNREACH', '00', '00'],
      ['EHOSTUNREACH', '01', '03'],
      [undefined, '01', '03'],
    ] as const) {
      t.strictSame(
        [synRejection(syn4, error), synRejection(syn6, error)],
        [icmp4(code4, packet4), icmp6(code6, packet6)],
      );
    }
    const udp = '9c40 01bb 0008 0000';
    const [quoted4, quoted6] = [
      `45 00 001c 0000 0000 40 11 0000 ${ipv4.pod} ${ipv4.target} ${udp}`,
      `60000000 0008 11 40 ${ipv6.pod} ${ipv6.target} ${udp}`,
    ];
    t.strictSame(datagramRejection(syn4, 'ECONNREFUSED'), icmp4('03', quoted4));
    t.strictSame(datagramRejection(syn6, 'ECONNREFUSED'), icmp6('04', quoted6));
    const large = { ...syn4, segment: Buffer.concat([syn4.segment, Buffer.alloc(1400)]) };
    t.equal(synRejection(large, 'ENETUNREACH').length, 20 + 8 + 128, 'only the beginning of a large packet is quoted');
  },
);

function createContext() {
  const [clock, logger] = [createManualClock(), createRecordingLogger()];
  const context = { family: 'IPv4', limits: { connections: 2, udpFlows: 2 }, clock, logger };
  const seen = { released: [] as Buffer[], sent: [] as Buffer[], answers: [] as string[] };
  const relay = {
    release: (packet: Buffer) => seen.released.push(packet),
    send: (packet: Buffer) => seen.sent.push(packet),
    answer: (flow: string, payload: Buffer) => seen.answers.push(`${flow} ${String(payload)}`),
  };
  return {
    ...seen,
    clock,
    logger,
    context: context as unknown as ProviderContext,
    relay: relay as unknown as PacketRelay,
  };
}

async function openTcpProxy(t: Test) {
  const bench = createContext();
  const [target, pairs, listener] = [await startServer(t), await startServer(t), createServer().listen(0, '127.0.0.1')];
  await once(listener, 'listening');
  const proxy = createTcpProxy(listener, bench.relay, bench.context);
  t.teardown(() => proxy.close());
  const synFrom = (host: string, port: number, targetPort = target.port): Syn => ({
    source: { host, port },
    target: { host: target.host, port: targetPort },
    segment: Buffer.concat([bytes(hex16(port) + hex16(targetPort)), syn4.segment.subarray(4)]),
  });
  /** Sends a SYN, and resolves to the target's end of the connection once the SYN is released. */
  const begin = async (syn: Syn): Promise<Socket> => {
    const before = bench.released.length;
    proxy.connect(synPacket(syn));
    await until(() => bench.released.length > before);
    return target.next();
  };
  /**
   * Simulates a pod that completes its handshake with the proxy's listener. As with TPROXY, the accepted socket has the
   * addresses of the SYN.
   */
  const complete = async ({ source, target: { port } }: Syn): Promise<Socket> => {
    const [pod, accepted] = [await connectTo(t, pairs.port), await pairs.next()];
    for (const [name, value] of Object.entries({
      remoteAddress: source.host,
      remotePort: source.port,
      localPort: port,
    }))
      Object.defineProperty(accepted, name, { value });
    listener.emit('connection', accepted.removeAllListeners('error'));
    return pod;
  };
  return { ...bench, proxy, listener, target, synFrom, begin, complete };
}

t.test(
  "the TCP egress proxy holds a pod's SYN until the target has accepted, and then joins the two connections",
  async (t) => {
    const { proxy, clock, released, target, synFrom, complete } = await openTcpProxy(t);
    const syn = synFrom('10.244.0.5', 1000);
    for (const packet of [Buffer.from('no packet'), synPacket(syn), synPacket(syn)]) proxy.connect(packet);
    t.strictSame(released, []);
    const upstream = await target.next();
    await until(() => released.length > 0);
    proxy.connect(synPacket(syn));
    t.strictSame(released, [synPacket(syn), synPacket(syn)], 'a SYN that is repeated later is released again');
    upstream.end('greeting');
    await clock.advance(9999);
    const pod = await complete(syn);
    t.strictSame([await receive(pod, 8), await awaitEnd(pod), clock.pending], ['greeting', 'end', 0]);
    pod.end('reply');
    t.strictSame([await text(upstream), target.accepted], ['reply', []]);
  },
);

t.test(
  'the TCP egress proxy sends the pod a reset if the target refuses or resets the connection, or if the proxy is not tracking the connection',
  async (t) => {
    const { proxy, clock, sent, synFrom, begin, complete } = await openTcpProxy(t);
    const refused = synFrom('10.244.0.5', 1000, await findClosedPort(t));
    for (const count of [1, 2]) {
      proxy.connect(synPacket(refused));
      await until(() => sent.length === count);
    }
    t.strictSame(sent[1], synRejection(refused, 'ECONNREFUSED'));
    t.equal(await awaitEnd(await complete(refused)), 'ECONNRESET');
    const syn = synFrom('10.244.0.5', 1001);
    (await begin(syn)).resetAndDestroy();
    await clock.advance(0);
    t.equal(await awaitEnd(await complete(syn)), 'ECONNRESET');
  },
);

t.test(
  'the TCP egress proxy refuses a pod at its connection limit until a connection ends, without affecting other pods',
  async (t) => {
    const { proxy, clock, logger, sent, released, synFrom, begin, complete } = await openTcpProxy(t);
    const [first, second, third] = [1, 2, 3].map((port) => synFrom('10.244.0.5', port)) as [Syn, Syn, Syn];
    const [upstream, abandoned, pod] = [await begin(first), await begin(second), await complete(first)];
    proxy.connect(synPacket(third));
    t.strictSame(sent, [synRejection(third, 'ECONNREFUSED')]);
    t.strictSame(logger.lines, [
      ['warn', 'refused a connection: the pod has too many', { pod: '10.244.0.5', limit: 2 }],
    ]);
    await begin(synFrom('10.244.0.6', 1));

    await clock.advance(10_000);
    t.equal(await awaitEnd(abandoned), 'end', 'a handshake that is not completed in 10 s is given up');
    await begin(second);
    proxy.connect(synPacket(third));
    t.equal(sent.length, 2, 'the established connection still counts');
    pod.resetAndDestroy();
    await awaitEnd(upstream);
    await clock.advance(0);
    await begin(first);
    t.strictSame([sent.length, released.length], [2, 5]);
  },
);

t.test(
  'the TCP egress proxy closes its connections when it closes, or when the process runs out of descriptors',
  async (t) => {
    const { proxy, clock, logger, listener, sent, synFrom, begin, complete } = await openTcpProxy(t);
    const evicted = await begin(synFrom('10.244.0.5', 1));
    squeezeBudget(2);
    t.equal(clock.pending, 1);
    squeezeBudget(1);
    t.strictSame([await awaitEnd(evicted), clock.pending], ['end', 0]);
    listener.emit('error', new Error('accept EMFILE'));
    t.strictSame(logger.lines, [['warn', 'egress listener error', { reason: 'accept EMFILE' }]]);

    const syn = synFrom('10.244.0.5', 2);
    const sockets = [await begin(syn), await complete(syn)];
    proxy.connect(synPacket(synFrom('10.244.0.6', 1)));
    await proxy.close();
    await Promise.all(sockets.map(awaitEnd));
    t.strictSame([listener.listening, sent, clock.pending], [false, [], 0]);
  },
);

async function openUdpProxy(t: Test) {
  const bench = createContext();
  const server = createSocket('udp4').bind(0, '127.0.0.1');
  await once(server, 'listening');
  const proxy = createUdpProxy(bench.relay, bench.context);
  t.teardown(() => {
    proxy.close();
    server.close();
  });
  const datagram = (flow: string, host = '10.244.0.5', port = server.address().port) => ({
    flow,
    source: { host, port: 1000 },
    target: { host: '127.0.0.1', port },
    payload: Buffer.from(`from ${flow}`),
  });
  /** Sends a datagram on a flow, and resolves to the port of that flow's socket on the host. */
  const send = async (flow: string, host?: string): Promise<number> => {
    proxy.forward(datagram(flow, host));
    const [payload, { port }] = (await once(server, 'message')) as [Buffer, RemoteInfo];
    t.equal(String(payload), `from ${flow}`);
    return port;
  };
  /**
   * Sends a reply to each of the ports, and resolves to the replies that reached the relay. The flow of the last port
   * must still be open.
   */
  const answer = async (ports: readonly number[]): Promise<readonly string[]> => {
    for (const [index, port] of ports.entries()) server.send(String(index), port, '127.0.0.1');
    await until(() => bench.answers.some((one) => one.endsWith(` ${ports.length - 1}`)));
    await bench.clock.advance(0);
    return bench.answers.splice(0).toSorted();
  };
  return { ...bench, proxy, datagram, send, answer };
}

t.test(
  "the UDP egress proxy keeps a flow's socket until the flow has been idle in both directions for two minutes",
  async (t) => {
    const { clock, send, answer } = await openUdpProxy(t);
    const port = await send('a');
    await clock.advance(119_999);
    t.equal(await send('a'), port);
    await clock.advance(119_999);
    t.strictSame(await answer([port]), ['a 0']);
    await clock.advance(119_999);
    t.equal(clock.pending, 1);
    await clock.advance(1);
    t.strictSame(await answer([port, await send('b')]), ['b 1']);
  },
);

t.test('the UDP egress proxy closes the least recently used flow of a pod that exceeds its flow limit', async (t) => {
  const { proxy, clock, send, answer } = await openUdpProxy(t);
  const [a, b, other] = [await send('a'), await send('b'), await send('other', '10.244.0.6')];
  await send('a');
  t.strictSame(await answer([a, b, other, await send('c')]), ['a 0', 'c 3', 'other 2']);
  squeezeBudget(2);
  t.equal(clock.pending, 2, 'a flow also ends when the process runs out of descriptors');
  proxy.close();
  t.equal(clock.pending, 0);
  t.doesNotThrow(() => squeezeBudget(0));
});

t.test('the UDP egress proxy reports a closed target port to the pod, and ignores datagrams to port 0', async (t) => {
  const { proxy, clock, sent, datagram } = await openUdpProxy(t);
  proxy.forward(datagram('zero', '10.244.0.5', 0));
  t.equal(clock.pending, 0);
  const refused = datagram('closed', '10.244.0.5', 1);
  proxy.forward(refused);
  await until(() => sent.length > 0);
  t.strictSame([sent, clock.pending], [[datagramRejection(refused, 'ECONNREFUSED')], 0]);
  // Closing the proxy while a flow's socket is still connecting must not throw.
  proxy.forward(datagram('brief'));
  proxy.close();
  await clock.advance(0);
});
