/**
 * Tests the WireGuard tunnel on three servers, a worker with containerd, and two workers behind NAT that have the same
 * private address. One capture of all links runs from the first `init` to the end.
 */
import { type Node, isServerNode, nodes, readTunnelReport } from '@flotilla/api';
import t, { type Test } from 'tap';
import { busyboxImage } from '../../../support/hosts/containers.ts';
import type { Host } from '../../../support/hosts/host.ts';
import { type Hosts, hostsMissing, openHosts } from '../../../support/hosts/hosts.ts';
import { missingTools } from '../../../support/tools.ts';
import { readFindings } from '../../../chaos/cluster/sickness.ts';
import {
  type Machine,
  adminClient,
  createToken,
  eventually,
  startMachine,
  stateDirectory,
  tracesOn,
} from '../machines.ts';
import { keepSending, marker, startCapture, startMarkedWorkload } from './marked-traffic.ts';

const names = ['a', 'b', 'c', 'n', 'o', 'w'] as const;

async function openBench(hosts: Hosts) {
  const isBehindNat = (name: string): boolean => ['n', 'o'].includes(name);
  const added = await Promise.all(
    names.map((name) => hosts.add(name, { isBehindNat: isBehindNat(name), segment: name < 'n' ? 0 : 1 })),
  );
  const hostOf = (name: string) => added.find((host) => host.name === name) as Host;
  await hosts.startContainerd(hostOf('w'));
  // A strict filter drops a packet that comes by another link than its reply would take.
  await Promise.all(added.map((host) => host.sh('echo 1 >/proc/sys/net/ipv4/conf/all/rp_filter')));
  const a = startMachine(hostOf('a'), 'init');
  await a.ready();
  const join = async (name: string, role: 'server' | 'worker', ...flags: string[]): Promise<Machine> => {
    const machine = startMachine(hostOf(name), 'join', await createToken(a, role), ...flags);
    await machine.ready();
    return machine;
  };
  const [b, c] = await Promise.all([join('b', 'server'), join('c', 'server')]);
  const [n, o, w] = await Promise.all([
    join('n', 'worker'),
    join('o', 'worker'),
    join('w', 'worker', '--runtime=containerd'),
  ]);
  const api = await adminClient(hosts, a);
  const workload = await startMarkedWorkload(hosts, a.host, api);
  return { hosts, api, workload, machines: { a, b, c, n, o, w }, all: await workload.on(names) };
}

type Bench = Awaited<ReturnType<typeof openBench>>;

const nodeOf = ({ all }: Bench, name: string) => all.find((one) => one.name === name) as Bench['all'][number];
const peerCount = async ({ host }: Machine) => Number(await host.sh('wg show flotilla-wg peers | wc -l'));

/** Waits until the pod of one node reaches the pod of another, and returns the seconds that this took. */
async function reach(bench: Bench, from: Machine, to: string): Promise<number> {
  const startMs = performance.now();
  const fetch = ['curl', '-fsS', '--max-time', '1', `${nodeOf(bench, to).podIp}:8080/${marker}`];
  await eventually(`${from.host.name} reaches ${to}`, async () => (await from.host.run(fetch)).code === 0);
  return Math.round((performance.now() - startMs) / 100) / 10;
}

async function testTraffic(t: Test, bench: Bench): Promise<void> {
  const { hosts, workload, machines, all } = bench;
  const { kubectl } = workload;
  await t.test('every pod reaches every pod, node port and Service, also on the host network', async (t) => {
    t.match(machines.n.daemon.output(), /sees this machine at 198\.51\.100\.14, and not at 192\.168\.7\.20/);
    for (const pod of all.flatMap(({ pods }) => pods)) await workload.reach(pod, workload.targetsOf(all));
    const seenBy = (target: string) =>
      kubectl('exec', nodeOf(bench, 'a').pods[0], '--', 'wget', '-qO-', `${target}/cgi-bin/client`);
    t.equal(await seenBy(`${nodeOf(bench, 'n').podIp}:8080`), nodeOf(bench, 'a').podIp);
    t.equal(await seenBy(`${machines.w.host.address}:8081`), machines.a.host.address);
  });
  await t.test('visitors reach both kinds of pods on every node through the ingress', async (t) => {
    for (const app of ['own', 'host']) {
      const seen = new Set<string>();
      await eventually(`all nodes have answered for ${app}`, async () => {
        const url = `${machines.w.host.address}/${marker}`;
        seen.add(await hosts.outside.sh('curl -fsS --max-time 3 -H "Host: $1.example" "$2"', app, url));
        return seen.size === names.length;
      });
      t.strictSame(
        [...seen].sort(),
        names.map((name) => `${name} ${marker}`),
      );
    }
  });
  await t.test('logs, metrics, port forwarding and status work for workers behind NAT', async (t) => {
    const [pod] = nodeOf(bench, 'n').pods;
    t.equal(await kubectl('logs', pod), marker);
    await eventually('there are metrics', async () => /^o /m.test(await kubectl('top', 'nodes')));
    const { host } = machines.b;
    const forwarding = host.start([
      'kubectl',
      `--kubeconfig=${stateDirectory}/kubeconfig`,
      '-n',
      'traffic',
      'port-forward',
      pod,
      '9000:8080',
    ]);
    await forwarding.printed(/Forwarding from/);
    t.equal(await host.sh(`curl -fsS 127.0.0.1:9000/${marker}`), `n ${marker}`);
    await forwarding.stop();
    let findings: unknown;
    await eventually('status finds nothing', async () => (findings = await readFindings(host)).length === 0).catch(
      () => 0,
    );
    t.strictSame(findings, []);
  });
  await t.test('a volume moves from one worker behind NAT to the other', async (t) => {
    const claim = { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '1Mi' } } };
    const writer = {
      restartPolicy: 'Never',
      nodeSelector: { 'kubernetes.io/hostname': 'n' },
      volumes: [{ name: 'data', persistentVolumeClaim: { claimName: 'data' } }],
      containers: [
        {
          name: 'c',
          image: busyboxImage,
          command: ['sh', '-c', `echo ${marker} >/data/row`],
          volumeMounts: [{ name: 'data', mountPath: '/data' }],
        },
      ],
    };
    await kubectl.apply(
      { apiVersion: 'v1', kind: 'PersistentVolumeClaim', metadata: { name: 'data' }, spec: claim },
      { apiVersion: 'v1', kind: 'Pod', metadata: { name: 'writer' }, spec: writer },
    );
    await kubectl('wait', '--for=jsonpath={.status.phase}=Succeeded', '--timeout=5m', 'pod/writer');
    await kubectl('delete', 'pod/writer');
    await machines.a.host.sh('flotilla volume move data --to o -n traffic');
    t.equal(await machines.o.host.sh(`find ${stateDirectory}/volumes -name row -exec cat {} +`), marker);
  });
}

async function testFaults(t: Test, bench: Bench): Promise<void> {
  const { api, hosts, machines } = bench;
  const { a, b, c, n, o, w } = machines;
  await t.test(
    'a worker behind NAT is back after its router forgets its mappings, or gets another address',
    async (t) => {
      for (const address of [n.host.address, '198.51.100.77']) {
        await n.host.changeAddress(address);
        t.comment(`the other worker reaches it after ${await reach(bench, o, 'n')} s`);
        t.match(await o.host.sh('curl -fsS "$1"', `${nodeOf(bench, 'n').podIp}:8080/${marker}`), marker);
      }
    },
  );
  await t.test('a new key is used without a failed connection, also behind NAT', async (t) => {
    for (const { host } of [b, n]) {
      const keyOf = async () => readTunnelReport(await api.resource(nodes).get({ name: host.name }))?.publicKey;
      const before = await keyOf();
      const url = `${nodeOf(bench, host.name).podIp}:8080/${marker}`;
      const client = o.host.start([
        'sh',
        '-ec',
        `rm -f /run/done; until [ -e /run/done ]; do curl -fsS ${url}; sleep 0.1; done`,
      ]);
      await client.printed(/marker/);
      await host.sh('flotilla node rotate-key');
      await eventually(
        'the link has the published key',
        async () => (await host.sh('wg show flotilla-wg public-key')) === (await keyOf()),
      );
      await reach(bench, o, host.name);
      await o.host.sh('touch /run/done');
      t.not(await keyOf(), before);
      t.equal(await client.exited, 0, client.output().slice(-200));
    }
  });
  await t.test('the tunnel is repaired after it loses its rules, its process or its link', async (t) => {
    const damages = [
      'nft flush ruleset',
      'kill -9 $(pgrep -x wireguard-go)',
      'ip link delete flotilla-wg; nft flush ruleset',
    ];
    for (const damage of damages) {
      await Promise.all([b, n, w].map(({ host }) => host.sh(damage)));
      for (const from of [b, n, w]) await reach(bench, from, 'c');
      t.match(await n.host.sh('wg show flotilla-wg listen-port'), '10244', damage);
    }
  });
  await t.test('the tunnel outlives Flotilla, and returns after a boot without the API server', async (t) => {
    // A stopped worker keeps its relays, so the choice must have settled after the damage above.
    await eventually('every node reaches every server', async () =>
      (await bench.api.resource(nodes).list()).items.every((node) => !readTunnelReport(node)?.unreached),
    );
    await reach(bench, w, 'n');
    await w.daemon.stop();
    await reach(bench, w, 'a');
    await w.host.powerOff();
    const heals = await Promise.all([a, b, c].map(({ host }) => hosts.blockPort(host, 'tcp', 6443)));
    await w.host.powerOn();
    t.match(
      await w.host.sh(`curl -fsS --max-time 20 ${a.host.address}:8081/cgi-bin/client`),
      w.host.address,
      'a machine without a tunnel is answered',
    );
    await hosts.startContainerd(w.host);
    w.host.start(['flotilla', 'resume']);
    await eventually('the tunnel is back', async () => (await w.host.sh('ip route show proto 245')) !== '');
    for (const name of ['a', 'n']) await reach(bench, w, name);
    for (const heal of heals) await heal();
  });
  await t.test('two workers behind NAT use another server when their relay dies', async (t) => {
    const range = nodeOf(bench, 'o').address;
    const key = await n.host.sh(`wg show flotilla-wg allowed-ips | grep -F ${range}/ | cut -f1`);
    const isRelay = (node: Node) => isServerNode(node) && readTunnelReport(node)?.publicKey === key;
    const relay = machines[(await api.resource(nodes).list()).items.find(isRelay)?.metadata.name as 'a'];
    const resume = await relay.host.pause();
    t.comment(`they reach each other after ${await reach(bench, n, 'o')} s`);
    t.notMatch(await n.host.sh(`wg show flotilla-wg allowed-ips | grep -F ${range}/`), key);
    await resume();
    await reach(bench, n, relay.host.name);
  });
  await t.test('a removed node is cut off, and a machine that leaves keeps nothing of the tunnel', async (t) => {
    await eventually(
      'w is removed',
      async () => (await c.host.flotilla('node', 'remove', 'w', '--force', '--yes')).code === 0,
    );
    await eventually(
      'no server has its key',
      async () => (await Promise.all([a, b, c].map(peerCount))).join() === '4,4,4',
    );
    t.not((await w.host.run(['curl', '--max-time', '2', `${nodeOf(bench, 'a').podIp}:8080`])).code, 0);
    t.match(await o.host.flotilla('leave', '--yes'), { code: 0 });
    await o.host.sh(`rm -r ${stateDirectory}/volumes`);
    t.equal(await tracesOn(o.host), '');
    t.equal(await o.host.sh('ip rule | wc -l; ip route show table all proto 245; pgrep wireguard-go || true'), '3');
  });
}

void t.test(
  'machines talk only in private',
  { skip: hostsMissing() || missingTools('tcpdump', 'conntrack') },
  async (t) => {
    const hosts = await openHosts(t);
    const capture = await startCapture(hosts);
    const bench = await openBench(hosts);
    const { workload, all, machines } = bench;
    await testTraffic(t, bench);
    await t.test('a server behind NAT is refused with the reason', async (t) => {
      const host = await hosts.add('s', { isBehindNat: true });
      const { daemon } = startMachine(host, 'join', await createToken(machines.a, 'server'));
      t.equal(await daemon.exited, 1);
      t.match(daemon.output(), /sees this machine at 192\.0\.2\.17.*servers must reach each other directly/);
    });
    for (const name of ['b', 'n', 'w'])
      for (const pod of nodeOf(bench, name).pods)
        await keepSending(workload, pod, { targets: workload.targetsOf(all), all });
    await testFaults(t, bench);
    t.strictSame(await capture.stop(), [], 'no packet between two machines has the marker');
  },
);
