/**
 * Tests one machine's tunnel against a peer that is configured directly with `wg`, and captures the link between them. It
 * uses the kernel's WireGuard if there is one.
 */
import { hideProgram, onOwnMachine, sh } from '@flotilla/linux/test/support/own-machine';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { connect } from 'node:net';
import t, { type Test } from 'tap';
import { type Node, type TunnelReport, nodes, readTunnelReport } from '@flotilla/api';
import { createMemoryServer } from '@flotilla/api-client';
import { createTaskGroup, systemClock } from '@flotilla/base';
import { createRecordingLogger } from '@flotilla/base/test/support/bench';
import { until } from '@flotilla/base/test/support/until';
import { createPodRoutes, removeTunnel, requestKeyReplacement, restoreTunnel } from '@flotilla/network';
import { asRootOfNode, createUplink, ownNode, settings, startPod } from '../support/machine.ts';
import { createTunnelNode } from '../support/nodes.ts';

const options = { skip: asRootOfNode.skip || onOwnMachine('wg', 'wireguard-go', 'tcpdump', 'busybox').skip };
const marker = 'private-marker';
/** A pod of the peer, the peer's machine, and a Service without rules. */
const [farPod, farMachine, service] = ['10.244.12.5', '192.0.2.12', '10.96.0.77'];

/** Starts the other machine. Both its addresses echo TCP at the ports 22 and 7000. */
function startPeer(t: Test) {
  createUplink(t);
  t.teardown(() => void sh('ip netns pids peer | xargs -r kill -9'));
  const run = (script: string): string => sh(`ip netns exec peer sh -e <<'END'\n${script}\nEND`);
  sh(`ip netns add peer; ip link set switch netns peer; ip route add default via ${farMachine}
    echo 1 >/proc/sys/net/ipv4/conf/uplink/rp_filter`);
  const publicKey = run(`ip link set lo up; ip link set switch up; ip address add ${farMachine}/24 dev switch
    ip link add wg0 type wireguard 2>/dev/null || wireguard-go wg0 >/dev/null 2>&1
    umask 077; wg genkey >/run/peer.key; wg set wg0 private-key /run/peer.key listen-port 10244
    ip link set wg0 up; ip address add ${farPod}/16 dev wg0
    for port in 22 7000; do busybox nc -ll -p $port -e cat >/dev/null 2>&1 </dev/null & done
    wg show wg0 public-key`);
  const accept = (key: string | undefined): void =>
    void run(`wg set wg0 peer ${key} endpoint 192.0.2.11:10244 allowed-ips 10.244.1.0/24,192.0.2.11/32`);
  const answerThroughTunnel = (): void =>
    void run('ip route add 192.0.2.11 dev wg0 table 7; ip rule add ipproto 6 sport 7000 lookup 7');
  return { run, publicKey, accept, answerThroughTunnel };
}

async function startMachine(t: Test, peerReport: Partial<TunnelReport>, others: readonly Node[] = []) {
  const [client, logger, group] = [createMemoryServer().client(), createRecordingLogger(), createTaskGroup()];
  const api = client.resource(nodes);
  const server = createTunnelNode('peer', 12, { ...peerReport, isServer: true });
  for (const node of [ownNode, server, ...others]) await api.create(node);
  const directory = mkdtempSync('/run/tunnel-');
  const routes = createPodRoutes({
    ...settings,
    mode: 'vxlan',
    tunnel: { nodeName: 'own', directory, serviceRange: '10.96.0.0/12', isBehindNat: false, externalAddresses: [] },
    endWithKubelet: false,
    changed: () => undefined,
    pods: { list: () => [] },
    client,
    clock: systemClock,
    logger,
  });
  const stop = () => group.close().then(() => routes.close());
  t.teardown(() => stop().then(() => removeTunnel(directory, 'uplink')));
  await routes.start(group);
  const awaitReport = async (isWanted: (report: TunnelReport) => boolean): Promise<TunnelReport> => {
    const read = async () => readTunnelReport(await api.get({ name: 'own' }));
    await until('the report is published', async () => [await read()].some((one) => one && isWanted(one)));
    return (await read()) as TunnelReport;
  };
  return { api, directory, stop, awaitReport, logger };
}

/** Resolves to a function that ends the capture, and returns whether this machine has sent the marker in clear. */
async function startCapture(): Promise<() => Promise<boolean>> {
  const tcpdump = spawn(
    'ip',
    'netns exec peer tcpdump -Z root --immediate-mode -Q in -ni switch -w /run/capture'.split(' '),
  );
  await once(tcpdump.stderr, 'data');
  return async () => {
    // The last packet shows that the capture has caught up.
    sh(`echo last-packet | busybox nc ${farMachine} 22`);
    tcpdump.kill('SIGINT');
    await once(tcpdump, 'close');
    const packets = readFileSync('/run/capture');
    if (!packets.includes('last-packet')) throw new Error('the capture is incomplete');
    return packets.includes(marker);
  };
}

const echoScript = (host: string): string => `echo ${marker} | busybox nc -w 2 ${host} 7000 2>&1 || true`;
/** A datagram needs no answer, so it would leak wherever a route let it out. */
const datagrams = [farPod, farMachine, service]
  .map((host) => `bash -c 'echo ${marker} >/dev/udp/${host}/9' 2>/dev/null || true`)
  .join('\n');

async function startPair(t: Test) {
  const peer = startPeer(t);
  const pod = await startPod(t);
  const machine = await startMachine(t, { publicKey: peer.publicKey });
  const { publicKey } = await machine.awaitReport(({ stage }) => stage === 'sending');
  peer.accept(publicKey);
  peer.answerThroughTunnel();
  const untilConnected = async (): Promise<void> => {
    for (const run of [sh, pod.run])
      for (const host of [farPod, farMachine]) await until(`${host} answers`, () => run(echoScript(host)) === marker);
  };
  await untilConnected();
  return { peer, pod, machine, publicKey, untilConnected };
}

t.test('nothing of a pod or a Service crosses the link in clear, whatever the machine has lost', options, async (t) => {
  const { peer, pod, machine, untilConnected } = await startPair(t);
  const hasLeaked = await startCapture();
  const damages = [
    'nft flush ruleset',
    'ip route flush table all proto 245',
    'ip rule flush protocol kernel table 245',
    'for pid in $(pgrep -f "^wireguard-go flotilla-wg"); do kill -9 $pid; done',
    'ip link delete flotilla-wg; nft flush ruleset',
  ];
  for (const damage of damages) {
    sh(`${damage}\n${datagrams}`);
    pod.run(datagrams);
    // A packet for the tunnel's closed port causes an ICMP error.
    peer.run(`bash -c 'echo >/dev/udp/10.244.1.5/9' || true`);
    await untilConnected();
    await until('the table is back', () => sh('nft list tables').includes('flotilla-tunnel'));
  }
  t.match(JSON.stringify(machine.logger.lines), /repaired an nftables table[^}]*flotilla-tunnel/);
  t.equal(statSync(`${machine.directory}/private-key`).mode & 0o777, 0o600);

  const open = connect(7_000, farMachine).on('error', () => undefined);
  t.teardown(() => void open.destroy());
  await once(open, 'connect');
  await machine.api.delete({ name: 'peer' });
  await until('the peer is cut off', () => sh('wg show flotilla-wg peers') === '');
  sh(datagrams);
  await machine.stop();
  // This is what happens once the removed machine's address no longer lingers.
  sh('ip route flush table 245');
  await new Promise((resolve) => open.write(marker, resolve));
  t.equal(await hasLeaked(), false);

  const hasLeakedWithout = await startCapture();
  await removeTunnel(machine.directory, 'uplink');
  t.equal(sh('ip rule | wc -l; ip route show table all proto 245; ip -brief link | grep flotilla-wg || true'), '3');
  peer.run('ip rule delete lookup 7');
  sh(datagrams);
  t.equal(await hasLeakedWithout(), true, 'the capture finds the marker without the tunnel');
});

t.test('the tunnel returns without the API server, with the key that has replaced the first', options, async (t) => {
  const { peer, machine, publicKey, untilConnected } = await startPair(t);
  await requestKeyReplacement(machine.directory);
  const { publicKey: next } = await machine.awaitReport((report) => report.publicKey !== publicKey);
  peer.accept(next);
  await untilConnected();
  await machine.stop();
  sh('ip link delete flotilla-wg; ip route flush table all proto 245; ip rule flush protocol kernel table 245');
  await restoreTunnel(machine.directory, '192.0.2.11', systemClock);
  await untilConnected();
  t.equal(sh('wg show flotilla-wg public-key'), next);
});

t.test(
  'what another machine opens outside the tunnel is answered outside, also if it is forwarded',
  options,
  async (t) => {
    const { peer, pod } = await startPair(t);
    const listen = 'busybox nc -ll -p 2049 -e cat'.split(' ');
    const servers = [[], ['-t', String(pod.child.pid), '-n']].map((enter) => spawn('nsenter', [...enter, ...listen]));
    t.teardown(() => servers.forEach((server) => server.kill()));
    // The pod stands for a host that the peer reaches through this machine.
    sh('ip route add 198.51.100.7 dev pod0af40105');
    pod.run('ip address add 198.51.100.7 dev eth0');
    peer.run('ip route add 198.51.100.7 via 192.0.2.11');
    for (const host of ['192.0.2.11', '198.51.100.7']) {
      const echo = (): string => peer.run(`echo hello | busybox nc -w 2 ${host} 2049 2>&1 || true`);
      await t.resolves(until(`${host} answers`, () => echo() === 'hello'));
    }
  },
);

t.test('a masqueraded connection survives the switch, which waits for a handshake', options, async (t) => {
  const peer = startPeer(t);
  const pod = await startPod(t);
  sh(`echo 1 >/proc/sys/net/ipv4/ip_forward; nft 'table ip earlier {
    chain service { type nat hook prerouting priority -100; ip daddr ${service} tcp dport 80 dnat to ${farMachine}:7000; }
    chain leaving { type nat hook postrouting priority 100; ip saddr 10.244.1.5 masquerade random; }
  }'`);
  const client = spawn('nsenter', ['-t', String(pod.child.pid), '-n', 'busybox', 'nc', service, '80']);
  t.teardown(() => void client.kill());
  const echo = async (text: string): Promise<string> => {
    client.stdin.write(text);
    return String(await Promise.race([once(client.stdout, 'data'), once(client, 'exit')]));
  };
  t.equal(await echo('before'), 'before');
  const machine = await startMachine(t, { publicKey: peer.publicKey, stage: 'proved' });
  const report = await machine.awaitReport(({ stage }) => stage === 'accepting');
  t.strictSame(report.unreached, ['peer']);
  await until('it sends through VXLAN', () => sh('ip route show proto 244').includes('flotilla-vxlan'));
  peer.accept(report.publicKey);
  await machine.awaitReport(({ stage }) => stage === 'sending');
  peer.answerThroughTunnel();
  const hasLeaked = await startCapture();
  t.equal(await echo(marker), marker);
  t.equal(await hasLeaked(), false);
  await until(
    'only the link of VXLAN is left',
    () => sh('ip route show proto 244; ls /proc/sys/net/ipv4/conf | grep vxlan') === 'flotilla-vxlan',
  );
});

t.test('the switch needs no handshake with a worker that is reached through a server', options, async (t) => {
  const peer = startPeer(t);
  const behindNat = createTunnelNode('home', 13, { stage: 'proved', address: undefined });
  const machine = await startMachine(t, { publicKey: peer.publicKey, stage: 'proved' }, [behindNat]);
  const { publicKey, unreached } = await machine.awaitReport(({ stage }) => stage === 'accepting');
  t.strictSame(unreached, ['peer']);
  peer.accept(publicKey);
  await machine.awaitReport(({ stage }) => stage === 'sending');
});

t.test('a damaged key file is named, and is replaced once it is deleted', options, async (t) => {
  startPeer(t);
  const machine = await startMachine(t, { stage: 'accepting' });
  await machine.awaitReport(({ stage }) => stage === 'accepting');
  const file = `${machine.directory}/private-key`;
  writeFileSync(file, 'garbage');
  sh('ip link delete flotilla-wg');
  const { problem } = await machine.awaitReport(({ stage }) => stage === 'unable');
  t.equal(problem, `${file} holds no WireGuard key: delete it, and the node gets a new one`);
  sh(`rm ${file}; ip link delete flotilla-wg`);
  await machine.awaitReport(({ stage }) => stage === 'accepting');
});

t.test('a machine without WireGuard keeps VXLAN, and publishes what to install', options, async (t) => {
  startPeer(t);
  hideProgram(t, 'wg');
  const machine = await startMachine(t, { stage: 'accepting' });
  t.strictSame(await machine.awaitReport(() => true), { stage: 'unable', problem: 'install wireguard-tools' });
  await until('the route exists', () => sh('ip route show proto 244').includes('flotilla-vxlan'));
});
