/**
 * Tests the DNS server against an in-memory API server. Node's resolver is the client, and a fake upstream server
 * resolves external names.
 */
import { type Socket, createSocket } from 'node:dgram';
import { once } from 'node:events';
import { Resolver } from 'node:dns/promises';
import { connect } from 'node:net';
import { buffer } from 'node:stream/consumers';
import { until } from '@flotilla/base/test/support/until';
import dnsPacket, { type DecodedPacket, type Packet } from 'dns-packet';
import t, { type Test } from 'tap';
import { encodeDockerServiceOptions, endpointSlices, namespaces, services } from '@flotilla/api';
import { type ApiClient, createMemoryServer } from '@flotilla/api-client';
import { type ManualClock, createManualClock, silentLogger, sleep, systemClock } from '@flotilla/base';
import { type Dns, hostResolver, startDns } from '@flotilla/dns';

interface Outside {
  readonly port: number;
  readonly asked: string[];
}

/** The response codes of the fake upstream server, by the first label of the name: 3 is NXDOMAIN and 2 is SERVFAIL. */
const responseCodes = new Map([
  ['no', 3],
  ['broken', 2],
]);

/**
 * Starts a fake upstream DNS server that resolves names to 192.0.2.1. The first label selects special behavior: `no`
 * gives NXDOMAIN, `broken` gives SERVFAIL, and `silent` gets no response. The responses for `cut` and `torn` end in the
 * middle of a record, with and without the truncation flag.
 */
async function startOutside(t: Test): Promise<Outside> {
  const asked: string[] = [];
  const socket: Socket = createSocket('udp4', (message, from) => {
    const { id, questions = [] } = dnsPacket.decode(message);
    const [{ name, type } = { name: '', type: 'A' as const }] = questions;
    asked.push(`${name} ${type}`);
    if (name.startsWith('silent.')) return;
    const flags = responseCodes.get(name.split('.')[0] ?? '') ?? 0;
    const answers = type === 'A' && flags === 0 ? [{ type, name, ttl: 300, data: '192.0.2.1' }] : [];
    const cut = name.startsWith('cut.') ? dnsPacket.TRUNCATED_RESPONSE : 0;
    const whole = dnsPacket.encode({ type: 'response', id, flags: flags | cut, questions, answers });
    socket.send(/^(?:cut|torn)\./u.test(name) ? whole.subarray(0, -9) : whole, from.port, from.address);
  });
  socket.bind(0, '127.0.0.1');
  await once(socket, 'listening');
  t.teardown(() => socket.close());
  return { port: socket.address().port, asked };
}

interface Bench {
  readonly client: ApiClient;
  readonly dns: Dns;
  readonly resolver: Resolver;
  readonly outside: Outside;
  readonly clock: ManualClock;
}

async function open(t: Test, servers = ['127.0.0.1']): Promise<Bench> {
  const client = createMemoryServer().client();
  const outside = await startOutside(t);
  // Use a manual clock, so that upstream queries cannot time out when this process is slow.
  const clock = createManualClock();
  const dns = await startDns({
    client,
    address: '127.0.0.1',
    port: 0,
    clusterDomain: 'cluster.local',
    servers: () => servers,
    serverPort: outside.port,
    clock,
    logger: silentLogger,
  });
  t.teardown(() => dns.close());
  await client
    .resource(namespaces)
    .create({ apiVersion: 'v1', kind: 'Namespace', metadata: { name: 'shop' }, spec: {} });
  await dns.synced;
  const resolver = new Resolver({ timeout: 2000, tries: 3 });
  resolver.setServers([`127.0.0.1:${dns.port}`]);
  return { client, dns, resolver, outside, clock };
}

const questionFor = (name: string): Packet => ({ type: 'query', id: 9, questions: [{ type: 'A', name }] });

async function askByDatagram({ port }: Dns, question: Packet): Promise<DecodedPacket> {
  const socket = createSocket('udp4');
  socket.send(dnsPacket.encode(question), port, '127.0.0.1');
  const [bytes] = (await once(socket, 'message')) as [Buffer];
  socket.close();
  return dnsPacket.decode(bytes);
}

/** Creates an ExternalName Service, waits until it resolves, and returns its DNS name. */
async function addAlias({ client, resolver }: Bench, externalName = 'db.example.com'): Promise<string> {
  await client.resource(services).create({
    apiVersion: 'v1',
    kind: 'Service',
    metadata: { name: 'db', namespace: 'shop' },
    spec: { type: 'ExternalName', externalName },
  });
  const name = 'db.shop.svc.cluster.local';
  await untilFound(() => resolver.resolveCname(name));
  return name;
}

function untilFound(look: () => Promise<string[]>): Promise<string[]> {
  return until(look, { retryOn: () => true });
}

t.test(
  'the DNS server resolves new Services itself, and forwards repeated queries for an external name only once',
  async (t) => {
    const { client, resolver, outside } = await open(t);
    const service = { apiVersion: 'v1', kind: 'Service' } as const;
    await client.resource(services).create({
      ...service,
      metadata: { name: 'web', namespace: 'shop' },
      spec: { clusterIP: '10.96.0.7', clusterIPs: ['10.96.0.7'], ports: [{ name: 'http', port: 80, protocol: 'TCP' }] },
    });
    t.strictSame(await untilFound(() => resolver.resolve4('web.shop.svc.cluster.local')), ['10.96.0.7']);
    t.match(await resolver.resolveSrv('_http._tcp.web.shop.svc.cluster.local'), [
      { name: 'web.shop.svc.cluster.local', port: 80 },
    ]);
    t.strictSame(await resolver.reverse('10.96.0.7'), ['web.shop.svc.cluster.local']);
    t.strictSame(await resolver.resolveTxt('dns-version.cluster.local'), [['1.1.0']]);
    await t.rejects(resolver.resolve6('web.shop.svc.cluster.local'), { code: 'ENODATA' });
    await t.rejects(resolver.resolve4('api.shop.svc.cluster.local'), { code: 'ENOTFOUND' });
    t.strictSame(outside.asked, []);

    await client.resource(services).create({
      ...service,
      metadata: { name: 'db', namespace: 'shop' },
      spec: { type: 'ExternalName', externalName: 'db.example.com' },
    });
    t.strictSame(await untilFound(() => resolver.resolveCname('db.shop.svc.cluster.local')), ['db.example.com']);
    const answers = await Promise.all([1, 2, 3].map(() => resolver.resolve4('Example.com', { ttl: true })));
    t.strictSame(new Set(answers.flat().map(({ address }) => address)), new Set(['192.0.2.1']));
    await resolver.resolve4('example.com');
    t.strictSame(outside.asked, ['example.com A']);
  },
);

t.test('the DNS server truncates a response that is too long for UDP, and returns all of it over TCP', async (t) => {
  const { client, dns, resolver } = await open(t);
  const addresses = Array.from({ length: 90 }, (_, i) => `10.244.0.${i + 1}`);
  await client.resource(services).create({
    apiVersion: 'v1',
    kind: 'Service',
    metadata: { name: 'many', namespace: 'shop' },
    spec: { clusterIP: 'None', clusterIPs: ['None'] },
  });
  await client.resource(endpointSlices).create({
    apiVersion: 'discovery.k8s.io/v1',
    kind: 'EndpointSlice',
    metadata: { name: 'many', namespace: 'shop', labels: { 'kubernetes.io/service-name': 'many' } },
    addressType: 'IPv4',
    ports: [],
    endpoints: addresses.map((address) => ({ addresses: [address] })),
  });
  const name = 'many.shop.svc.cluster.local';
  t.strictSame(new Set(await untilFound(() => resolver.resolve4(name))), new Set(addresses));
  const asked = dnsPacket.encode({ type: 'query', id: 9, questions: [{ type: 'A', name }] });
  const socket = createSocket('udp4');
  t.teardown(() => socket.close());
  socket.send(asked, dns.port, '127.0.0.1');
  const [bytes] = (await once(socket, 'message')) as [Buffer];
  const cut = dnsPacket.decode(bytes);
  t.ok(cut.flag_tc && bytes.length <= 512 && (cut.answers?.length ?? 0) > 5, `${bytes.length} bytes`);
});

t.test('the DNS server survives truncated and corrupted queries', async (t) => {
  const { dns, resolver } = await open(t);
  const socket = createSocket('udp4');
  t.teardown(() => socket.close());
  const question = dnsPacket.encode({
    type: 'query',
    id: 9,
    questions: [{ type: 'A', name: 'dns-version.cluster.local' }],
  });
  for (let length = 0; length <= question.length; length++)
    socket.send(question.subarray(0, length), dns.port, '127.0.0.1');
  for (let at = 2; at < question.length; at++) {
    const broken = Buffer.from(question);
    broken.writeUInt8(0xff, at);
    socket.send(broken, dns.port, '127.0.0.1');
    const stream = connect(dns.port, '127.0.0.1').on('error', () => undefined);
    stream.end(Buffer.concat([Buffer.from([0, broken.length]), broken]));
  }
  t.strictSame(await resolver.resolveTxt('dns-version.cluster.local'), [['1.1.0']]);
});

t.test('the DNS server skips an unreachable upstream server and uses the next one', async (t) => {
  // The kernel refuses to connect to this address, as it does to any address on a machine that is offline.
  const { resolver } = await open(t, ['255.255.255.255', '127.0.0.1']);
  t.strictSame(await resolver.resolve4('example.com'), ['192.0.2.1']);
});

t.test(
  'the DNS server passes on an incomplete upstream response if it has the truncation flag, and returns SERVFAIL otherwise',
  async (t) => {
    const { dns } = await open(t);
    const socket = createSocket('udp4');
    t.teardown(() => socket.close());
    socket.send(dnsPacket.encode(questionFor('cut.example.com')), dns.port, '127.0.0.1');
    const [bytes] = (await once(socket, 'message')) as [Buffer];
    t.ok(bytes.readUInt16BE(2) & dnsPacket.TRUNCATED_RESPONSE);
    t.match(await askByDatagram(dns, questionFor('torn.example.com')), { rcode: 'SERVFAIL' });
  },
);

t.test(
  'the DNS server returns SERVFAIL, not NXDOMAIN, for cluster names until it has synced with the API server',
  async (t) => {
    const server = createMemoryServer();
    server.intercept = () => Promise.reject(new Error('the API server is down'));
    const place = { address: '127.0.0.1', port: 0, clusterDomain: 'cluster.local' };
    const servers = () => [];
    const clock = createManualClock();
    const starting = startDns({ ...place, client: server.client(), servers, clock, logger: silentLogger });
    await clock.advance(3_000);
    const dns = await starting;
    t.teardown(() => dns.close());
    t.match(await askByDatagram(dns, questionFor('web.shop.svc.cluster.local')), { rcode: 'SERVFAIL' });
  },
);

t.test('the DNS server keeps its port closed for more than 3 s while a working API server is slow', async (t) => {
  const [server, clock] = [createMemoryServer(), createManualClock()];
  server.intercept = () => sleep(clock, 10_000);
  const place = { address: '127.0.0.1', port: 0, clusterDomain: 'cluster.local' };
  const starting = startDns({ ...place, client: server.client(), servers: () => [], clock, logger: silentLogger });
  const openedMs = starting.then(() => clock.monotonicMs());
  await clock.advance(10_000);
  const dns = await starting;
  t.teardown(() => Promise.all([dns.close(), clock.advance(10_000)]));
  t.equal(await openedMs, 10_000);
});

t.test('the DNS server opens its port only when it has the records of a slow API server', async (t) => {
  const server = createMemoryServer();
  server.intercept = () => sleep(systemClock, 50);
  const place = { address: '127.0.0.1', port: 0, clusterDomain: 'cluster.local', servers: () => [] };
  const dns = await startDns({ ...place, client: server.client(), clock: createManualClock(), logger: silentLogger });
  t.teardown(() => dns.close());
  t.match(await askByDatagram(dns, questionFor('web.shop.svc.cluster.local')), { rcode: 'NXDOMAIN' });
});

t.test(
  'the DNS server resolves an ExternalName Service to an address even if the upstream server does not support TCP',
  async (t) => {
    const bench = await open(t);
    t.strictSame(await bench.resolver.resolve4(await addAlias(bench)), ['192.0.2.1']);
  },
);

t.test('the DNS response for an ExternalName Service has the response code of the external name', async (t) => {
  const cases = [
    ['no.example.com', 'NXDOMAIN'],
    ['no.shop.svc.cluster.local', 'NXDOMAIN'],
    ['broken.example.com', 'SERVFAIL'],
  ] as const;
  for (const [target, rcode] of cases) {
    const bench = await open(t);
    t.match(await askByDatagram(bench.dns, questionFor(await addAlias(bench, target))), { rcode }, target);
  }
});

t.test('a DNS client that half-closes its TCP connection still gets its response', async (t) => {
  const bench = await open(t);
  const question = dnsPacket.streamEncode(questionFor(await addAlias(bench)));
  const bytes = await buffer(connect(bench.dns.port, '127.0.0.1').end(question));
  t.match(dnsPacket.streamDecode(bytes)?.answers, [{ type: 'CNAME' }, { data: '192.0.2.1' }]);
});

t.test(
  'the DNS server disconnects a TCP client that sends queries much faster than it reads the responses',
  async (t) => {
    const { client, dns, resolver } = await open(t);
    const name = 'a'.repeat(63);
    const metadata = { name, namespace: 'shop', labels: { 'kubernetes.io/service-name': name } };
    await client
      .resource(services)
      .create({ apiVersion: 'v1', kind: 'Service', metadata, spec: { clusterIP: 'None' } });
    await client.resource(endpointSlices).create({
      apiVersion: 'discovery.k8s.io/v1',
      kind: 'EndpointSlice',
      metadata,
      addressType: 'IPv4',
      ports: [],
      endpoints: Array.from({ length: 600 }, (_, i) => ({ addresses: [`10.244.${i >> 8}.${i & 255}`] })),
    });
    await untilFound(() => resolver.resolve4(`${name}.shop.svc.cluster.local`));
    // The server runs in this process, so the client cannot read any response while the server handles these queries.
    const questions = Array.from({ length: 500 }, () =>
      dnsPacket.streamEncode(questionFor(`${name}.shop.svc.cluster.local`)),
    );
    const socket = connect(dns.port, '127.0.0.1').on('error', () => socket.destroy());
    await new Promise((resolve) => socket.end(Buffer.concat(questions)).resume().once('close', resolve));
    t.ok(socket.bytesRead < questions.length * 60_000, `${socket.bytesRead} bytes`);
  },
);

t.test('a DNS client that reaches its limit of pending upstream queries does not block other clients', async (t) => {
  const { dns, resolver, outside, clock } = await open(t);
  const socket = createSocket('udp4').bind(0, '127.0.0.1');
  t.teardown(() => socket.close());
  const failed = once(socket, 'message') as Promise<[Buffer]>;
  for (let i = 0; i <= 200; i++) {
    socket.send(dnsPacket.encode(questionFor(`silent.${i}.example.com`)), dns.port, '127.0.0.1');
    await new Promise((resolve) => setImmediate(resolve));
  }
  t.match(dnsPacket.decode((await failed)[0]), { rcode: 'SERVFAIL', questions: [{ name: 'silent.200.example.com' }] });
  t.ok(outside.asked.length <= 200);
  // The second client needs the address 127.0.0.2, which is available by default only on Linux.
  if (process.platform === 'linux') {
    resolver.setLocalAddress('127.0.0.2');
    t.strictSame(await resolver.resolve4('example.com'), ['192.0.2.1']);
  }
  await clock.advance(5000);
});

t.test('the DNS server does not cache the response to a query that is padded to a large size', async (t) => {
  const { dns, outside } = await open(t);
  const additionals = [{ type: 'NULL', name: '.', data: Buffer.alloc(4_000) } as const];
  for (let i = 0; i < 2; i++) await askByDatagram(dns, { ...questionFor('example.com'), additionals });
  t.strictSame(outside.asked, ['example.com A', 'example.com A']);
});

t.test(
  "hostResolver prefers configured hosts and DNS zones to the machine's hosts file and resolv.conf, and picks the most specific match",
  async (t) => {
    const directory = t.testdir({ hosts: '10.0.0.1 a.test b.test other\n', resolver: 'nameserver 10.0.0.53\n' });
    const { hosts, servers } = hostResolver({
      resolvConf: `${directory}/resolver`,
      hostsFile: `${directory}/hosts`,
      hosts: { 'a.test': ['exact'], '*.test': ['wide'], '*.a.test': ['narrow'] },
      zones: { corp: ['wide'], 'lab.corp': ['narrow'] },
    });
    const addresses = {
      'a.test': ['exact'],
      'b.test': ['wide'],
      'x.y.a.test': ['narrow'],
      other: ['10.0.0.1'],
      test: undefined,
      constructor: undefined,
    };
    for (const [name, wanted] of Object.entries(addresses)) t.strictSame(hosts(name), wanted, name);
    const asked = {
      corp: 'wide',
      'a.corp': 'wide',
      'a.lab.corp': 'narrow',
      'slab.corp': 'wide',
      megacorp: '10.0.0.53',
    };
    for (const [name, wanted] of Object.entries(asked)) t.strictSame(servers(name), [wanted], name);
  },
);

void t.test(
  'a Docker network alias resolves in every namespace that has joined the network, and a numbered alias such as web-1 resolves to one replica',
  async (t) => {
    const { client, resolver } = await open(t);
    const addNamespace = (name: string, labels: Record<string, string>) =>
      client.resource(namespaces).create({ apiVersion: 'v1', kind: 'Namespace', metadata: { name, labels } });
    await addNamespace('proxy', { 'network.flotilla.dev/outer': 'blog-default' });
    await addNamespace('blog', { 'network.flotilla.dev/default': 'blog-default' });
    for (const [namespace, addresses] of [
      ['shop', ['10.244.0.9']],
      ['blog', ['10.244.0.2', '10.244.0.1']],
    ] as const) {
      const annotations = encodeDockerServiceOptions({ aliases: ['web.default', 'web.outer', 'web-#.default'] });
      const metadata = { namespace, name: 'web', labels: { 'kubernetes.io/service-name': 'web' }, annotations };
      await client
        .resource(services)
        .create({ apiVersion: 'v1', kind: 'Service', metadata, spec: { clusterIP: 'None' } });
      await client.resource(endpointSlices).create({
        apiVersion: 'discovery.k8s.io/v1',
        kind: 'EndpointSlice',
        metadata,
        addressType: 'IPv4',
        endpoints: addresses.map((address) => ({ addresses: [address] })),
      });
    }
    const resolve = (alias: string) => resolver.resolve4(`${alias}.outer.1.proxy.net.cluster.local`);
    await untilFound(() => resolve('web'));
    t.same((await resolve('web')).sort(), ['10.244.0.1', '10.244.0.2'], 'the namespace without the label is left out');
    t.same([await resolve('web-1'), await resolve('web-2')], [['10.244.0.1'], ['10.244.0.2']]);
    await t.rejects(resolve('web-3'), { code: 'ENOTFOUND' });
  },
);
