/** The pods' egress. The file starts itself again in a user and network namespace, which stands for a machine and needs no root. */
import { execFile, execFileSync, spawnSync } from 'node:child_process';
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { createServer } from 'node:net';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { createManualClock, silentLogger } from '@flotilla/base';
import { forwardEgress } from '@flotilla/cluster';
import { createNodeNetworks, enterNetwork, nodeNetwork, openClusterNamespaces } from '@flotilla/runtime';
import t, { type Test } from 'tap';

const env = { PATH: `${process.env['PATH']}:/usr/sbin:/sbin` };
const hosts = ['192.0.2.1', '2001:db8::1'];
const port = 123;
const ipv6 = { nodeAddress: 'fd00:10:243::b', podCidr: 'fd00:10:244::/64' };
const network = {
  serviceRange: '10.96.0.0/12',
  nodes: [{ name: 'one', address: '10.243.0.11', podCidr: '10.244.0.0/24', ipv6 }],
  ipv6: { gateway: 'fd00:10:243::1/64', serviceCidr: 'fd00:10:96::/112' },
};

/** Arguments: host, number of sockets, sizes of the datagrams that each sends. A connected socket takes answers from its target alone. */
const askByUdp = `
const [host, sockets, ...sizes] = process.argv.slice(1);
(async () => {
  for (let i = 0; i < sockets; i++) {
    const socket = dgram.createSocket(host.includes(':') ? 'udp6' : 'udp4').bind(20000 + i);
    socket.connect(${port}, host);
    await events.once(socket, 'connect');
    for (const payload of sizes.map((size) => require('crypto').randomBytes(Number(size)))) {
      socket.send(payload);
      console.log(payload.equals((await events.once(socket, 'message'))[0]));
    }
    socket.close();
  }
})();`;

const askByTcp = `
net.connect(${port}, process.argv[1]).on('error', ({ code }) => console.log(code)).pipe(process.stdout);`;

/** Datagrams that no ordinary socket sends: to addresses that mean the loopback, and to port 0. Numbers: IPPROTO_RAW; IPV6_CHECKSUM. */
const sendForged = `
use Socket qw(:DEFAULT inet_pton);
socket(my $four, PF_INET, SOCK_RAW, 255) or die $!;
for (['127.0.0.1', ${port}], ['0.0.0.0', ${port}], ['192.0.2.1', 0]) {
  my $packet = pack 'C x7 C C x6 a4 n4 a', 0x45, 64, 17, inet_aton($$_[0]), 999, $$_[1], 9, 0, 'x';
  send $four, $packet, 0, pack_sockaddr_in(0, inet_aton('192.0.2.1')) or die $!;
}
socket(my $six, PF_INET6, SOCK_RAW, 17) or die $!;
setsockopt($six, 41, 7, 6) or die $!;
send $six, pack('n4 a', 999, ${port}, 9, 0, 'x'), 0, pack_sockaddr_in6(0, inet_pton(AF_INET6, '::ffff:127.0.0.1')) or die $!;`;

/** Servers at all addresses of the machine, its loopback too. @returns the port of the sender of each datagram */
async function startServers(test: Test): Promise<number[]> {
  const senders: number[] = [];
  const udp = createSocket('udp6').bind(port);
  udp.on('message', (payload, from) => {
    senders.push(from.port);
    udp.send(payload, from.port, from.address);
  });
  const tcp = createServer((socket) => socket.end(socket.localAddress ?? '')).listen(port, '::');
  await Promise.all([once(udp, 'listening'), once(tcp, 'listening')]);
  test.teardown(() => void [udp.close(), tcp.close()]);
  return senders;
}

const changeMachine = (command: string): void => void execFileSync('ip', command.split(' '), { env });

async function check(test: Test): Promise<void> {
  changeMachine('link set lo up');
  for (const host of hosts) changeMachine(`address add ${host} dev lo`);
  const senders = await startServers(test);
  const namespaces = await openClusterNamespaces();
  await createNodeNetworks(namespaces, { ...network, gateway: '10.243.0.1/24', serviceCidr: network.serviceRange });
  const clock = createManualClock();
  const open = (): ReturnType<typeof forwardEgress> =>
    forwardEgress(namespaces, network, { clock, logger: silentLogger });
  let close = await open();
  test.teardown(async () => {
    await close();
    await namespaces.close();
  });
  const enter = enterNetwork({ ...namespaces, network: nodeNetwork(namespaces.identity.pid, 'one') });
  const inside = async (...words: string[]): Promise<string> =>
    (await promisify(execFile)('nsenter', [...enter, ...words], { env })).stdout.trim();
  const ask = (program: string, ...words: string[]): Promise<string> =>
    inside(process.execPath, '-e', program, ...words);

  for (const host of hosts) {
    await test.test(`${host} answers by TCP, and by UDP in one flow with datagrams of any size`, async (t) => {
      senders.length = 0;
      t.match(await ask(askByTcp, host), host);
      t.equal(await ask(askByUdp, host, '1', '0', '100', '65507'), 'true\ntrue\ntrue');
      t.equal(new Set(senders).size, 1);
    });
  }

  await test.test('silent flows end, and there are never more than a thousand', async (t) => {
    // Each flow has one timer.
    t.equal(clock.pending, 2);
    await clock.advance(120_000);
    t.equal(clock.pending, 0);
    t.notMatch(await ask(askByUdp, '192.0.2.1', '1010', '8'), 'false');
    t.equal(clock.pending, 1000);
    await clock.advance(120_000);
  });

  await test.test('forged datagrams do not reach the loopback of the machine', async (t) => {
    await close();
    changeMachine('-6 route add local default dev lo');
    close = await open();
    senders.length = 0;
    await inside('perl', '-e', sendForged);
    for (const host of hosts) await ask(askByUdp, host, '1', '8');
    t.same({ heard: senders.length, flows: clock.pending }, { heard: 2, flows: 2 });
  });

  await test.test('the next owner of a namespaces has the routes of IPv6 that the machine has then', async (t) => {
    await close();
    t.equal(clock.pending, 0);
    changeMachine('-6 route delete local default dev lo');
    close = await open();
    t.equal(await ask(askByTcp, '2001:db8:1::1'), 'ENETUNREACH');
    for (const host of hosts) t.equal(await ask(askByUdp, host, '1', '8'), 'true');
  });
}

const name = 'pods reach what their machine reaches';
const machine = ['--user', '--map-root-user', '--net'];
if (process.argv[2] === 'inside') await t.test(name, check);
else {
  const trial = 'nft list ruleset && perl -e 1 && test -e /proc/net/ipv6_route';
  const { status } = spawnSync('unshare', [...machine, '-mpf', '--mount-proc', 'sh', '-c', trial], { env });
  const skip = status !== 0 && 'needs user namespaces, IPv6, nftables and Perl';
  await t.spawn('unshare', [...machine, process.execPath, fileURLToPath(import.meta.url), 'inside'], { name, skip });
}
