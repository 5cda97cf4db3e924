/** Tests how a running cluster switches from VXLAN to WireGuard, and workers with unusual addresses. */
import { once } from 'node:events';
import type { Socket } from 'node:net';
import t from 'tap';
import { readFindings } from '../../../chaos/cluster/sickness.ts';
import { type Hosts, hostsMissing, openHosts } from '../../../support/hosts/hosts.ts';
import { missingTools } from '../../../support/tools.ts';
import { type Machine, adminClient, createToken, eventually, startMachine, tracesOn } from '../machines.ts';
import { echoNodePort, echoPort, marker, startCapture, startMarkedWorkload } from './marked-traffic.ts';

const options = { skip: hostsMissing() || missingTools('tcpdump') };

async function restart(machine: Machine, config: string): Promise<void> {
  await machine.daemon.stop();
  await machine.host.sh('echo "$1" >/etc/flotilla/config.yaml', config);
  machine.start();
  await machine.ready();
}

/** Opens connections from outside to both node ports. With eight each, some lead to a pod on the other machine. */
function openVisits({ sockets }: Hosts, host: string): Promise<Socket[]> {
  return Promise.all(Array.from({ length: 16 }, (_, i) => sockets.dial({ host, port: echoNodePort + (i % 2) })));
}

async function echoes(socket: Socket): Promise<boolean> {
  socket.write(`${marker}\n`);
  return String((await once(socket, 'data'))[0]) === `${marker}\n`;
}

void t.test('a cluster switches to WireGuard once all its nodes can, and no connection fails', options, async (t) => {
  const hosts = await openHosts(t);
  const [first, second] = await Promise.all([hosts.add('a'), hosts.add('w', { segment: 1 })]);
  for (const host of [first, second])
    await host.sh(`mkdir /etc/flotilla; echo 'trustedNetwork: true' >/etc/flotilla/config.yaml
      echo 1 >/proc/sys/net/ipv4/conf/all/rp_filter`);
  const a = startMachine(first, 'init');
  await a.ready();
  const w = startMachine(second, 'join', await createToken(a, 'worker'));
  await w.ready();
  const workload = await startMarkedWorkload(hosts, first, await adminClient(hosts, a));
  const all = await workload.on(['a', 'w']);
  const exchangeAll = async (): Promise<readonly string[]> => {
    const capture = await startCapture(hosts);
    for (const pod of all.flatMap(({ pods }) => pods)) await workload.reach(pod, workload.targetsOf(all));
    t.strictSame(new Set(await Promise.all(visits.map(echoes))), new Set([true]));
    return await capture.stop();
  };
  const awaitFinding = (cause: RegExp) =>
    eventually(`status says ${cause}`, async () =>
      (await readFindings(first)).some((one) => one.code === 'traffic-unencrypted' && cause.test(one.cause)),
    );

  const [own, other] = all as [(typeof all)[0], (typeof all)[0]];
  await workload.reach(own.pods[0], workload.targetsOf(all));
  const visits = await openVisits(hosts, first.address);
  t.teardown(() => visits.forEach((socket) => socket.destroy()));
  // Each stream ends the loop that feeds it, and so creates the file, if its connection fails.
  const streams = [
    `${other.podIp} ${echoPort}`,
    `${other.address} ${echoPort + 1}`,
    `host ${echoPort}`,
    `own ${echoPort}`,
  ].map(
    (target) => `(while sleep 0.1; do echo ${marker}; done | nc ${target} >/dev/null; echo ${target} >>/tmp/failed) &`,
  );
  const requests = `while sleep 0.1; do wget -qO- ${other.podIp}:8080/${marker} || echo request >>/tmp/failed; done`;
  const inPod = (script: string, ...args: string[]) =>
    workload.kubectl('exec', own.pods[0], '--', 'sh', '-c', script, 'sh', ...args);
  await inPod('touch /tmp/failed; setsid sh -c "$1" >/dev/null 2>&1 </dev/null &', `${streams.join(' ')} ${requests}`);
  t.match((await exchangeAll()).join('\n'), 'IP 192.0.2.11', 'on a trusted network, the capture finds the marker');

  const unblock = await hosts.blockPort(second, 'udp', 10_244);
  await restart(a, '{}');
  await awaitFinding(/not encrypted, because w offers no WireGuard tunnel/);
  await restart(w, '{}');
  await awaitFinding(/not encrypted, because a does not reach w through WireGuard/);
  await unblock();
  const hasVxlan = async ({ host }: Machine) => (await host.run(['ip', 'link', 'show', 'flotilla-vxlan'])).code === 0;
  await eventually('both have closed VXLAN', async () => !(await hasVxlan(a)) && !(await hasVxlan(w)));
  t.strictSame(await exchangeAll(), [], 'not even the connections from before the switch show the marker');
  t.equal(await inPod('cat /tmp/failed'), '');
  await eventually('status finds nothing', async () => (await readFindings(first)).length === 0);

  for (const machine of [a, w]) await restart(machine, 'trustedNetwork: true');
  await workload.reach(own.pods[0], workload.targetsOf(all));
  t.equal(await second.sh('ip rule | wc -l; pgrep wireguard-go || true'), '3', 'a trusted network has no tunnel');
});

void t.test('a worker that has only IPv6 joins at the IPv6 address of a server', options, async (t) => {
  const hosts = await openHosts(t);
  const [first, second] = await Promise.all([hosts.add('a'), hosts.add('w')]);
  await first.sh('ip address add 2001:db8::a/64 dev eth0 nodad');
  await second.sh('ip -4 address flush dev eth0; ip address add 2001:db8::b/64 dev eth0 nodad');
  const a = startMachine(first, 'init', '--external-address', '2001:db8::a');
  await a.ready();
  const w = startMachine(second, 'join', await createToken(a, 'worker'));
  await w.ready();
  const workload = await startMarkedWorkload(hosts, first, await adminClient(hosts, a));
  const all = await workload.on(['a', 'w']);
  for (const pod of all.flatMap(({ pods }) => pods)) await workload.reach(pod, workload.targetsOf(all));
  t.match(await first.sh('wg show flotilla-wg endpoints'), '[2001:db8::b]:10244');
  t.match(await second.flotilla('leave', '--yes'), { code: 0 });
  t.equal(await tracesOn(second), '');
});

void t.test('a worker joins with an address that its route to the servers does not prefer', options, async (t) => {
  const hosts = await openHosts(t);
  const [first, second] = await Promise.all([hosts.add('a'), hosts.add('w')]);
  await second.sh('ip address add 192.0.2.50/24 dev eth0');
  const a = startMachine(first, 'init');
  await a.ready();
  const w = startMachine(second, 'join', await createToken(a, 'worker'), '--address', '192.0.2.50');
  await w.ready();
  t.match(w.daemon.output(), 'pods reach the pods of a');
  t.match(await first.sh('wg show flotilla-wg allowed-ips'), '192.0.2.50/32');
});
