/**
 * Tests pod egress with each egress provider, and DNS resolution for pods. The file re-executes itself in new user,
 * mount and network namespaces, which simulate a machine without needing root. The network namespaces of two nodes
 * stand in for two pods.
 */
import { execFile, execFileSync, spawnSync } from 'node:child_process';
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { createManualClock, silentLogger, systemClock } from '@flotilla/base';
import { until } from '@flotilla/base/test/support/until';
import { type EgressOptions, type EgressProviderName, startEgress } from '@flotilla/network';
import {
  type OwnedNamespaces,
  createNodeNetworks,
  enterNetwork,
  toEgressGateway,
  nodeNetwork,
  openClusterNamespaces,
} from '@flotilla/runtime';
import t, { type Test } from 'tap';
import { relayHostDns } from '../dist/sandbox/host-dns.js';

const env = { PATH: `${process.env['PATH']}:/usr/sbin:/sbin` };
const hosts = ['192.0.2.1', '2001:db8::1'] as const;
const port = 123;
const limits = { connections: 20, udpFlows: 20 };
const nodes = ['one', 'two'].map((name, i) => ({
  name,
  address: `10.243.0.1${i}`,
  podCidr: `10.244.${i}.0/24`,
  ipv6: { nodeAddress: `fd00:10:243::1${i}`, podCidr: `fd00:10:244:${i}::/64` },
}));
const network = {
  nodes,
  gateway: '10.243.0.1/24',
  serviceCidr: '10.96.0.0/12',
  ipv6: { gateway: 'fd00:10:243::1/64', serviceCidr: 'fd00:10:96::/112' },
};
const clusterRanges = [network.gateway, network.serviceCidr, network.ipv6.gateway];

const machineSetup = `link set lo up
link add lan up type veth peer name peer
link set peer up
address add 192.0.2.1/24 dev lan
address add 2001:db8::1/64 dev lan nodad
route add default via 192.0.2.254
route add throw 198.51.100.0/24
route add unreachable 203.0.113.0/24
route add unreachable 2001:db8:2::/64
`;

/**
 * A script that sends UDP datagrams and prints whether each was echoed. Its arguments are the host, the number of
 * sockets, and the sizes of the datagrams that each socket sends. The sockets are connected, so they accept replies
 * only from the target address.
 */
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

/**
 * A Bash script that connects to each argument (`tcp/HOST/PORT` or `udp/HOST/PORT`) and prints the response or the
 * error.
 */
const probe = `
for at; do
  { exec 3<>/dev/$at && { [[ $at = tcp* ]] || echo >&3; } && head -n 1 <&3; } 2>&1 | sed -n '1s/.*: //; 1p'
done`;

/**
 * A Bash script that opens 30 TCP connections and 30 UDP flows, sends a heavily fragmented datagram, and prints how
 * many connections are open. It then runs its arguments as a command while the connections stay open.
 */
const hold = `
exec {udp}>/dev/udp/${hosts[0]}/${port + 1}
echo >&$udp
for i in {1..30}; do
  exec {tcp}<>/dev/tcp/${hosts[0]}/${port + 1} && ((open++))
  echo > /dev/udp/${hosts[0]}/${port + 1}
done 2>/dev/null
head -c 60000 /dev/urandom | dd bs=60000 iflag=fullblock status=none >&$udp
echo $open
"$@"`;

/**
 * A Perl script that sends forged datagrams through raw sockets, to addresses that are aliases for loopback and to port
 * 0. In the script, 255 is IPPROTO_RAW and 7 is IPV6_CHECKSUM.
 */
const sendForged = `
use Socket qw(:DEFAULT inet_pton);
socket(my $four, PF_INET, SOCK_RAW, 255) or die $!;
for (['127.0.0.1', ${port}], ['0.0.0.0', ${port}], ['169.254.243.2', ${port}], ['169.254.243.3', ${port}], ['192.0.2.1', 0]) {
  my $packet = pack 'C x7 C C x6 a4 n4 a', 0x45, 64, 17, inet_aton($$_[0]), 999, $$_[1], 9, 0, 'x';
  send $four, $packet, 0, pack_sockaddr_in(0, inet_aton('192.0.2.1')) or die $!;
}
socket(my $six, PF_INET6, SOCK_RAW, 17) or die $!;
setsockopt($six, 41, 7, 6) or die $!;
send $six, pack('n4 a', 999, ${port}, 9, 0, 'x'), 0, pack_sockaddr_in6(0, inet_pton(AF_INET6, '::ffff:127.0.0.1')) or die $!;`;

/**
 * Starts TCP and UDP servers on `port` at all addresses of the machine, including loopback, and servers on `port + 1`
 * that never respond.
 * @returns a list to which the source port of each datagram received on `port` is appended
 */
async function startServers(test: Test): Promise<number[]> {
  const senders: number[] = [];
  const udp = createSocket('udp6').bind(port);
  udp.on('message', (payload, from) => {
    senders.push(from.port);
    udp.send(payload, from.port, from.address);
  });
  const tcp = createServer((socket) => socket.on('error', () => socket.destroy()).end('open\n')).listen(port, '::');
  const silentUdp = createSocket('udp4').bind(port + 1);
  const silentTcp = createServer((socket) => socket.on('error', () => socket.destroy()).resume()).listen(port + 1);
  const all = [udp, tcp, silentUdp, silentTcp];
  await Promise.all(all.map((server) => once(server, 'listening')));
  test.teardown(() => all.forEach((server) => server.close()));
  return senders;
}

const run = async (file: string, ...args: string[]): Promise<string> =>
  (await promisify(execFile)(file, args, { env })).stdout.trim();

async function openNamespaces(t: Test) {
  const namespaces: OwnedNamespaces = await openClusterNamespaces();
  t.teardown(() => namespaces.close());
  await createNodeNetworks(namespaces, network);
  const enter = (node: string): string[] =>
    enterNetwork({ ...namespaces, network: nodeNetwork(namespaces.identity.pid, node) });
  const inside = (...argv: string[]): Promise<string> => run('nsenter', ...enter('one'), ...argv);
  const start = async (test: Test, options: Partial<EgressOptions>) => {
    const context = { gateway: toEgressGateway(namespaces), clock: systemClock, logger: silentLogger };
    const egress = await startEgress({ ...context, clusterRanges, limits, ...options });
    test.teardown(() => egress.close());
    return egress;
  };
  return { namespaces, enter, inside, start };
}

type Namespaces = Awaited<ReturnType<typeof openNamespaces>>;

const probing = (...targets: string[]): string[] => ['bash', '--norc', '-c', probe, 'bash', ...targets];
const openPort = `tcp/${hosts[0]}/${port}`;

/** Returns the PIDs of the child processes whose command line matches the pattern. */
function childrenLike(pattern: string): number[] {
  const { stdout } = spawnSync('pgrep', ['--parent', String(process.pid), '--full', pattern], { encoding: 'utf8' });
  return stdout.split('\n').filter(Boolean).map(Number);
}

async function testProvider(t: Test, name: EgressProviderName, cluster: Namespaces, senders: number[]): Promise<void> {
  const { enter, inside, start } = cluster;
  const egress = await start(t, { candidates: [name] });
  const askUdp = (...args: string[]): Promise<string> => inside(process.execPath, '-e', askByUdp, ...args);

  await t.test(
    'a connection from a pod succeeds, or fails with the same error, as it does from the host',
    async (t) => {
      // The only connection error that pasta propagates is "Connection refused".
      if (name === 'pasta')
        return void t.equal(await inside(...probing(openPort, `tcp/${hosts[0]}/5432`)), 'open\nConnection refused');
      const targets = [
        ...hosts.flatMap((host) => [`tcp/${host}/${port}`, `tcp/${host}/5432`, `udp/${host}/5432`]),
        ...['198.51.100.1', '203.0.113.1', '2001:db8:1::1', '2001:db8:2::1'].map((host) => `tcp/${host}/80`),
      ];
      const [file = '', ...args] = probing(...targets);
      const onMachine = await run(file, ...args);
      t.equal(new Set(onMachine.split('\n')).size, 4, onMachine);
      t.equal(await inside(file, ...args), onMachine);
    },
  );

  // Only the built-in proxy is checked, because with slirp4netns a connection to a host that is down simply times out.
  if (name === 'built-in') {
    writeFileSync('/proc/sys/net/ipv4/neigh/lan/retrans_time_ms', '50');
    t.equal(await inside(...probing('tcp/192.0.2.9/80')), 'No route to host', 'a host on the LAN is down');
  }

  await t.test('a single outgoing UDP flow carries datagrams of any size', async (t) => {
    for (const host of hosts) {
      senders.length = 0;
      // pasta does not forward IP fragments, so its largest datagram must fit in one packet.
      const largest = name === 'pasta' ? '1400' : '65507';
      t.equal(await askUdp(host, '1', '0', '100', largest), 'true\ntrue\ntrue');
      t.equal(new Set(senders).size, 1);
    }
  });

  await t.test("forged datagrams from a pod do not reach the host's loopback interface", async (t) => {
    senders.length = 0;
    await inside('perl', '-e', sendForged);
    for (const host of hosts) await inside(...probing(`udp/${host}/${port}`));
    t.equal(senders.length, 2);
  });

  await t.test('a pod that has reached its connection limits does not block the egress of another pod', async (t) => {
    const onSecond = (...argv: string[]): Promise<string> => run('nsenter', ...enter('two'), ...argv);
    const other = ['nsenter', ...enter('one'), ...probing(openPort, `udp/${hosts[0]}/${port}`)];
    t.equal(await onSecond('bash', '--norc', '-c', hold, 'bash', ...other), `${limits.connections}\nopen`);
    const flows = await run('ss', '--no-header', '--udp', '--all', '--ipv4');
    t.ok(flows.split('\n').length < 30, flows);
    await until(() => onSecond(...probing(openPort)), { equals: 'open' });
  });

  const command = { 'built-in': 'IPv4 packets', pasta: 'pas(ta|st)', slirp4netns: name }[name];
  await t.test('the egress provider is restarted after it is killed, and exits when egress is closed', async (t) => {
    const [pid] = childrenLike(command);
    if (pid === undefined) throw new Error('the provider does not run');
    process.kill(pid, 'SIGKILL');
    await until(() => childrenLike(command).some((other) => other !== pid));
    await until(() => inside(...probing(openPort)), { equals: 'open' });
    await egress.close();
    t.same(childrenLike(command), []);
  });
}

/**
 * Starts a fake DNS server that answers every query with the address `answer`, or never responds if `answer` is
 * undefined.
 */
async function startNameServer(t: Test, host: string, answer?: string): Promise<void> {
  const socket = createSocket('udp4').bind(53, host);
  socket.on('message', (question, from) => {
    if (answer === undefined) return;
    const head = Buffer.from(question).fill(Buffer.from('818000010001', 'hex'), 2, 8);
    const record = Buffer.from('c00c000100010000012c0004', 'hex');
    socket.send([head, record, Buffer.from(answer.split('.').map(Number))], from.port, from.address);
  });
  await once(socket, 'listening');
  t.teardown(() => socket.close());
}

async function testDns(t: Test, { namespaces, inside }: Namespaces): Promise<void> {
  const directory = t.testdir({ hosts: '', 'resolv.conf': 'nameserver 127.0.0.52\nnameserver 127.0.0.53\n' });
  for (const file of ['hosts', 'resolv.conf']) await run('mount', '--bind', join(directory, file), `/etc/${file}`);
  await startNameServer(t, '127.0.0.52');
  await startNameServer(t, '127.0.0.53', '192.0.2.53');
  await startNameServer(t, '127.0.0.54', '192.0.2.54');
  const resolverFile = join(directory, 'of-nodes');
  t.teardown(
    await relayHostDns(namespaces, { address: '10.243.0.1', resolverFile, clock: systemClock, logger: silentLogger }),
  );
  const dig = (...args: string[]): Promise<string> => inside('dig', '+short', '+noedns', '@10.243.0.1', ...args);

  t.equal(await dig('example.com'), '192.0.2.53', 'a resolver on the loopback answers when the first one is silent');
  writeFileSync('/etc/resolv.conf', 'search corp.example\nnameserver 127.0.0.51\nnameserver 127.0.0.54\n');
  t.equal(await dig('example.com'), '192.0.2.54', 'new name servers count at once, whatever was cached');
  writeFileSync('/etc/hosts', '192.0.2.7 db DB.example.com # ours\n2001:db8::7 db\n');
  t.equal(await dig('db.example.com', 'db', 'AAAA', '+tcp'), '192.0.2.7\n2001:db8::7', 'the hosts file comes first');
  await until(() => readFileSync(resolverFile, 'utf8'), { equals: 'search corp.example\nnameserver 10.243.0.1\n' });
}

const isInstalled = (program: string): boolean =>
  spawnSync('sh', ['-c', `command -v ${program}`], { env }).status === 0;
const needs = (program: string) => ({ skip: !isInstalled(program) && `needs ${program}` });

async function check(t: Test): Promise<void> {
  execFileSync('ip', ['-batch', '-'], { env, input: machineSetup });
  // The root mount is made shared, as it is on a machine that runs systemd.
  await run('sh', '-ec', 'mount -t tmpfs none /dev/shm; mount --make-rshared /');
  const mounts = readFileSync('/proc/self/mountinfo', 'utf8');
  const senders = await startServers(t);
  // All egress providers are tested in the same Linux namespaces, just as a restarted cluster reuses the namespaces
  // that were kept from its last run.
  const cluster = await openNamespaces(t);
  const { inside, start } = cluster;

  await t.test('pod egress works through slirp4netns', needs('slirp4netns'), (t) =>
    testProvider(t, 'slirp4netns', cluster, senders),
  );
  await t.test('pod egress works through the built-in proxy', (t) => testProvider(t, 'built-in', cluster, senders));
  await t.test('pod egress works through pasta', needs('pasta'), (t) => testProvider(t, 'pasta', cluster, senders));
  t.equal(readFileSync('/proc/self/mountinfo', 'utf8'), mounts, "no provider has changed the machine's mounts");

  await t.test(
    'the built-in egress proxy expires idle UDP flows, and closes the oldest flows of a pod that exceeds its limit',
    async (t) => {
      const clock = createManualClock();
      await start(t, { candidates: ['built-in'], clock });
      t.notMatch(await inside(process.execPath, '-e', askByUdp, hosts[0], '30', '8'), 'false');
      // Each UDP flow has one idle timer, so the number of pending timers is the number of open flows.
      t.equal(clock.pending, limits.udpFlows);
      await clock.advance(120_000);
      t.equal(clock.pending, 0);
    },
  );

  await t.test('pods resolve the same DNS names as their host', needs('dig'), (t) => testDns(t, cluster));
}

const name = 'pods can reach the same destinations as their host';
const machine = ['--user', '--map-root-user', '--net', '--mount'];
if (process.argv[2] === 'inside') await t.test(name, check);
else {
  const trial = 'nft list ruleset && perl -e 1 && test -e /proc/net/ipv6_route';
  const { status } = spawnSync('unshare', [...machine, '-pf', '--mount-proc', 'sh', '-c', trial], { env });
  const skip = status !== 0 && 'needs user namespaces, IPv6, nftables and Perl';
  await t.spawn(
    'env',
    ['-u', 'NODE_OPTIONS', 'unshare', ...machine, process.execPath, fileURLToPath(import.meta.url), 'inside'],
    { name, skip },
  );
}
