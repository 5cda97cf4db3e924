/** Tests against the real kernel that a machine's own DNS server and ingress controller fall back to other servers. */
import { onOwnMachine, sh } from '@flotilla/linux/test/support/own-machine';
import { execFile } from 'node:child_process';
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { createServer } from 'node:net';
import { promisify } from 'node:util';
import { endpointSlices, nodes, services } from '@flotilla/api';
import { createMemoryServer } from '@flotilla/api-client';
import { create } from '@flotilla/api-client/test/support/objects';
import { silentLogger } from '@flotilla/base';
import { startScript } from '@flotilla/base/test/support/bench';
import { needs } from '@flotilla/base/test/support/machine-abilities';
import { startProxy } from '@flotilla/proxy';
import t, { type Test } from 'tap';

const [own, other] = ['192.0.2.1', '192.0.2.2'];
// The rules modify packets, which the kernel does not allow in a user namespace.
const asRoot = { skip: onOwnMachine('nft', 'perl').skip || needs('other users').skip };

/** Connects this machine to a pod and to another server, which answers `other` on both ports. */
async function createNetwork(t: Test): Promise<void> {
  sh(`echo 1 >/proc/sys/net/ipv4/ip_forward
    link() { ip netns add $1; ip link add $1 up type veth peer name eth0 netns $1; ip address add $2.1/24 dev $1
      ip -n $1 link set eth0 up; ip -n $1 address add $2.2/24 dev eth0; ip -n $1 route add default via $2.1; }
    link server 192.0.2; link pod 10.244.0; link visitor 198.51.100; ip route add default via ${other}`);
  const serve = `$| = 1; $udp = IO::Socket::INET->new(LocalPort => 10053, Proto => "udp");
    $tcp = IO::Socket::INET->new(LocalPort => 10443, Listen => 5); print "ready\\n";
    if (fork) { $udp->send("other", 0, $peer) while $peer = $udp->recv($_, 9) } else { print $_ "other" and close $_ while $_ = $tcp->accept }`;
  await startScript(t, `exec ip netns exec server perl -MIO::Socket -e '${serve}' 2>&1`);
}

/** Starts this machine's own servers, which answer `own`. Returns a function that stops them. */
async function serveOwn(): Promise<() => void> {
  const udp = createSocket('udp4', (_, { address, port }) => udp.send('own', port, address)).bind(10_053, own);
  const tcp = createServer((socket) => socket.resume().end('own')).listen(10_443, own);
  await Promise.all([once(udp, 'listening'), once(tcp, 'listening')]);
  return () => void [udp.close(), tcp.close()];
}

async function ask(from: string, protocol: 'tcp' | 'udp', place: string): Promise<string> {
  const client = `alarm 20; $s = IO::Socket::INET->new(PeerAddr => "${place}", Proto => "${protocol}") or print "refused" and exit;
    $s->send("?") if "${protocol}" eq "udp"; $s->recv($answer, 9); print $answer || "refused"`;
  const enter = from === 'machine' ? [] : ['ip', 'netns', 'exec', from];
  return (await promisify(execFile)('env', [...enter, 'perl', '-MIO::Socket', '-e', client])).stdout;
}

async function startOwnProxy() {
  const client = createMemoryServer().client();
  await create(client, nodes, { metadata: { name: 'a' } });
  const endpoints = Object.entries({ a: own, b: other }).map(([name, address]) => ({
    addresses: [address],
    nodeName: name,
    hints: { forNodes: [{ name }] },
  }));
  for (const [name, spec, target] of [
    ['kube-dns', { clusterIP: '10.96.0.10', ports: [{ protocol: 'UDP', port: 53 }] }, 10_053],
    [
      'ingress',
      { type: 'NodePort', clusterIP: '10.96.0.11', ports: [{ protocol: 'TCP', port: 443, nodePort: 443 }] },
      10_443,
    ],
  ] as const) {
    const metadata = { namespace: 'kube-system', name, labels: { 'kubernetes.io/service-name': name } };
    await create(client, services, { metadata, spec });
    const ports = [{ protocol: spec.ports[0].protocol, port: target }];
    await create(client, endpointSlices, { metadata, addressType: 'IPv4', ports, endpoints });
  }
  const options = { nodeName: 'a', mode: 'nftables', nodePortAddresses: [own], localDns: own } as const;
  const proxy = await startProxy({ ...options, client, logger: silentLogger });
  await proxy.synced;
  return proxy;
}

t.test("DNS and ingress go to another server while the machine's own do not listen", asRoot, async (t) => {
  await createNetwork(t);
  const askAll = async () => [
    await ask('pod', 'udp', '10.96.0.10:53'),
    await ask('visitor', 'tcp', `${own}:443`),
    await ask('machine', 'udp', '10.96.0.10:53'),
  ];
  let stopOwn = await serveOwn();
  const proxy = await startOwnProxy();
  t.teardown(() => proxy.close());
  t.strictSame([...(await askAll()), await ask('machine', 'tcp', `${own}:443`)], ['own', 'own', 'own', 'own']);

  stopOwn();
  t.equal(await ask('machine', 'tcp', `${own}:443`), 'other', 'the first connection of the machine itself is retried');
  t.strictSame(await askAll(), ['other', 'other', 'other'], 'the kernel falls back without a change of the rules');

  stopOwn = await serveOwn();
  t.teardown(stopOwn);
  t.strictSame((await askAll()).slice(0, 2), ['own', 'own'], 'and returns as soon as they listen again');

  await proxy.close();
  t.strictSame(await askAll(), ['other', 'other', 'other'], 'a proxy that stops hands over before its servers stop');
});
