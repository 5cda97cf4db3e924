/** Three servers with a virtual address. The first also has a public address on a second interface, and the second is behind NAT. */
import { setTimeout as delay } from 'node:timers/promises';
import { ingresses, services } from '@flotilla/api';
import type { ApiClient } from '@flotilla/api-client';
import { fullSizeOnly } from '@flotilla/base/test/support/test-run';
import { sendSignal } from '@flotilla/linux';
import t, { type Test } from 'tap';
import { type Hosts, hostsMissing, openHosts } from '../../hosts/hosts.ts';
import { internetAddress } from '../../hosts/network.ts';
import {
  type Machine,
  adminClient,
  createToken,
  eventually,
  printedJoinString,
  startMachine,
  stateDirectory,
  tracesOn,
} from './machines.ts';
import { kubectlOn } from './web-workload.ts';

const [virtual, publicAddress, natAddress] = ['192.0.2.100', '203.0.113.11', '203.0.113.200'];

interface Bench {
  readonly hosts: Hosts;
  readonly servers: readonly [Machine, Machine, Machine];
  /** A client of the first server. */
  readonly api: ApiClient;
  /** The page at a URL, as the router gets it; empty if there is no answer. */
  fetch(url: string): Promise<string>;
  /** Returns the additions and removals of the virtual address since the last call, in the kernel's order, and the most hosts that had it at once. */
  takeHistory(): { readonly changes: number; readonly mostHolders: number };
  /** Fault → the seconds from its beginning until the address served on another server. */
  readonly moveSeconds: Map<string, number>;
}

void t.test('a cluster with a virtual address', { skip: hostsMissing() }, async (t) => {
  const bench = await openBench(t, await openHosts(t));
  await testFurtherAddresses(t, bench);
  await testMoves(t, bench);
  await t.test('a partition', fullSizeOnly, (t) => testPartitions(t, bench));
  await t.test('a store without a quorum', fullSizeOnly, (t) => testLostQuorum(t, bench));
  await t.test('a holder that leaves or loses power', fullSizeOnly, (t) => testLosses(t, bench));
  await t.test('each move takes less than 15 s', fullSizeOnly, async (t) => {
    for (const [fault, seconds] of bench.moveSeconds) t.ok(seconds < 15, `${fault}: ${seconds.toFixed(1)} s`);
  });
});

async function openBench(t: Test, hosts: Hosts): Promise<Bench> {
  const [a, b, c] = await Promise.all([hosts.add('a'), hosts.add('b'), hosts.add('c')]);
  await t.test('init refuses an address that is in use, and changes nothing', async (t) => {
    const { stderr } = await a.flotilla('init', '--foreground', '--virtual-ip', b.address);
    t.match(stderr, '--virtual-ip 192.0.2.12 is in use by the machine with the hardware address 02:00:00:00:00:0c');
    t.equal(await tracesOn(a), '');
  });
  const takeHistory = await watchAddress(t, hosts);
  const first = startMachine(a, 'init', '--virtual-ip', virtual);
  await first.ready();
  // The second server knows nothing but the virtual address.
  const second = startMachine(
    b,
    'join',
    (await createToken(first, 'server')).replace(/,.*\//, '/'),
    '--external-address',
    natAddress,
  );
  const servers = [first, second, startMachine(c, 'join', await createToken(first, 'server'))] as const;
  await Promise.all(servers.map((server) => server.ready()));

  const backend = await hosts.sockets.listen({ host: internetAddress, port: 8080 });
  t.teardown(() => void backend.close());
  backend.on('connection', (socket) => {
    socket.on('error', () => socket.destroy());
    socket.once('data', () => socket.end('HTTP/1.0 200 OK\r\n\r\nweb'));
  });
  const defaultBackend = { service: { name: 'web', port: { number: 8000 } } };
  const ingress = {
    apiVersion: 'networking.k8s.io/v1',
    kind: 'Ingress',
    metadata: { name: 'web' },
    spec: { defaultBackend },
  };
  await kubectlOn(a, 'default').apply(...balancerFor('web', { port: 8000, nodePort: 30_800 }), ingress);
  const fetch = async (url: string): Promise<string> =>
    (await hosts.outside.run(['curl', '-fsk', '--connect-timeout', '0.5', '--max-time', '10', url])).stdout.trim();
  return { hosts, servers, api: await adminClient(hosts, first), fetch, takeHistory, moveSeconds: new Map() };
}

/** A LoadBalancer whose endpoint is the test's own server. */
function balancerFor(name: string, port: object): readonly object[] {
  return [
    { apiVersion: 'v1', kind: 'Service', metadata: { name }, spec: { type: 'LoadBalancer', ports: [port] } },
    {
      apiVersion: 'discovery.k8s.io/v1',
      kind: 'EndpointSlice',
      metadata: { name, labels: { 'kubernetes.io/service-name': name } },
      addressType: 'IPv4',
      ports: [{ name: '', port: 8080 }],
      endpoints: [{ addresses: [internetAddress] }],
    },
  ];
}

/** One netlink socket of the router hears the changes of all hosts, so their order does not depend on timing. */
async function watchAddress(t: Test, { outside }: Hosts): Promise<Bench['takeHistory']> {
  // Listing the links gives each host's network namespace an id.
  await outside.sh('ip link show');
  const monitor = outside.start(['ip', '-4', '-oneline', 'monitor', 'address', 'all-nsid']);
  t.teardown(async () => void (await monitor.stop()));
  const holders = new Set<string>();
  let linesRead = 0;
  return () => {
    const lines = monitor.output().split('\n').slice(linesRead, -1);
    linesRead += lines.length;
    let [changes, mostHolders] = [0, holders.size];
    for (const line of lines.filter((one) => one.includes(` ${virtual}/`))) {
      const [before, host] = [holders.size, line.slice(0, line.indexOf(']'))];
      if (line.includes('Deleted')) holders.delete(host);
      else holders.add(host);
      changes += Math.abs(holders.size - before);
      mostHolders = Math.max(mostHolders, holders.size);
    }
    return { changes, mostHolders };
  };
}

const hasAddress = async ({ host }: Machine): Promise<boolean> =>
  (await host.sh('ip address show to "$1"', virtual)) !== '';

async function findHolder(candidates: readonly Machine[]): Promise<Machine> {
  const found: Machine[] = [];
  await eventually('a server has the virtual address', async () => {
    for (const server of candidates) if (await hasAddress(server)) found.push(server);
    return found.length > 0;
  });
  return found[0] as Machine;
}

const untilPage = ({ fetch }: Bench, url: string, page = 'web'): Promise<void> =>
  eventually(`${url} answers "${page}"`, async () => (await fetch(url)) === page);

/** Waits until the router's ARP cache leads to one of these servers, and the API, the ingress and the LoadBalancer answer there. */
async function untilServed(bench: Bench, candidates: readonly Machine[]): Promise<void> {
  const mac = await (await findHolder(candidates)).host.sh('cat /sys/class/net/eth0/address');
  await untilPage(bench, `https://${virtual}:6443/readyz`, 'ok');
  for (const url of [`${virtual}:8000`, virtual]) await untilPage(bench, url);
  await eventually("the router's ARP cache has the holder", async () =>
    (await bench.hosts.outside.sh('ip neighbor show "$1"', virtual)).includes(mac),
  );
}

async function testFurtherAddresses(t: Test, bench: Bench): Promise<void> {
  const { hosts, servers, api, fetch } = bench;
  const [a] = servers;
  const kubectl = kubectlOn(a.host, 'default');
  const configure = (data: object) =>
    kubectl('patch', 'configmap', '-n', 'kube-system', 'flotilla-addresses', '--patch', JSON.stringify({ data }));
  const untilListed = (...addresses: readonly string[]) =>
    eventually(`the Service and the Ingress list ${addresses.join()}`, async () => {
      const web = { namespace: 'default', name: 'web' };
      const both = await Promise.all([api.resource(services).get(web), api.resource(ingresses).get(web)]);
      return both.every(({ status }) => status?.loadBalancer?.ingress?.map(({ ip }) => ip).join() === addresses.join());
    });

  await t.test('the certificates, the kubeconfig and the join string have the virtual address', async (t) => {
    await untilServed(bench, servers);
    t.match(await printedJoinString(a), `@${virtual}:6443,${a.host.address}:6443/`);
    const verified = 'curl -fsS --cacert "$1/pki/ca.crt" --connect-to "::$3:" "https://$2:6443/livez"';
    for (const { host } of servers) {
      t.match(await host.sh('cat "$1/kubeconfig"', stateDirectory), `https://${virtual}:6443`);
      t.equal(await host.sh(verified, stateDirectory, virtual, host.address), 'ok');
      t.notMatch(await host.sh('cat "$1/api-servers.json"', stateDirectory), virtual);
    }
    t.match(await (await findHolder(servers)).host.sh('ip address show to "$1"', virtual), /valid_lft [0-4]sec/);
  });

  await t.test('an address that appears later serves the Ingress and the LoadBalancer, but no node port', async (t) => {
    await a.host.sh(
      'ip link add pub0 up type veth peer name pub1; ip link set pub1 up; ip address add "$1/32" dev pub0',
      publicAddress,
    );
    await hosts.outside.sh('ip route add "$1" via "$2"', publicAddress, a.host.address);
    for (const url of [publicAddress, `${publicAddress}:8000`, `${a.host.address}:30800`]) await untilPage(bench, url);
    t.strictSame([await fetch(`${publicAddress}:30800`), await fetch(`${virtual}:30800`)], ['', '']);
    await untilListed(virtual, publicAddress, natAddress);
  });

  await t.test("a LoadBalancer takes no port of the machine's programs at the further addresses", async (t) => {
    const programs = servers.map(({ host }) => host.start(['busybox', 'httpd', '-f', '-p', '22', '-h', '/etc']));
    t.teardown(async () => void (await Promise.all(programs.map((program) => program.stop()))));
    for (const { host } of servers) await untilPage(bench, `${host.address}:22/hostname`, host.name);
    await kubectl.apply(
      ...balancerFor('ssh', { port: 22 }),
      ...balancerFor('api', { port: 6443 }),
      ...balancerFor('last', { port: 8001 }),
    );
    // The half second that `fetch` allows for connecting includes the TLS handshake, and is too short for a single try.
    const fetchPatiently = (url: string) => hosts.outside.sh('curl -fsSk --max-time 60 "$1"', url);
    for (const address of [publicAddress, virtual]) {
      await untilPage(bench, `${address}:8001`);
      t.match(await fetchPatiently(`${address}:22/hostname`), /^[abc]$/);
      t.equal(await fetchPatiently(`https://${address}:6443/livez`), 'ok');
    }
  });

  await t.test("an administrator changes the addresses, and a deleted setting is an upgraded cluster's", async (t) => {
    await t.rejects(configure({ nodePorts: 'yes' }), /nodePorts must be "cluster", "all", or IPv4 CIDRs/);
    await configure({ nodePorts: 'all' });
    await untilPage(bench, `${publicAddress}:30800`);
    await kubectl('delete', 'configmap', '-n', 'kube-system', 'flotilla-addresses');
    for (const port of [80, 8000, 30_800]) await untilPage(bench, `${publicAddress}:${port}`, '');
    await untilListed(virtual, natAddress);
    await untilServed(bench, servers);
  });
}

/** Causes a fault at the holder, and waits until another server serves. @returns the former holder */
async function move(
  bench: Bench,
  fault: string,
  cause: (holder: Machine) => Promise<unknown>,
  among = bench.servers as readonly Machine[],
): Promise<Machine> {
  const holder = await findHolder(among);
  const startedMs = performance.now();
  await cause(holder);
  await untilServed(
    bench,
    among.filter((server) => server !== holder),
  );
  bench.moveSeconds.set(fault, (performance.now() - startedMs) / 1000);
  return holder;
}

/** Stops all processes of a host at once. Its kernel goes on. */
const stopAll = ({ host }: Machine): Promise<string> => host.sh('kill -s STOP -- -1');

/** It also continues `nsenter`, which has stopped with its child and is outside the host's PID namespace. */
function continueAll({ host }: Machine): void {
  for (const pid of host.pids()) sendSignal(pid, 'SIGCONT');
}

async function untilWhole(bench: Bench): Promise<void> {
  for (const { host } of bench.servers) {
    await untilPage(bench, `https://${host.address}:6443/readyz`, 'ok');
    await untilPage(bench, host.address);
  }
  await untilServed(bench, bench.servers);
}

async function testMoves(t: Test, bench: Bench): Promise<void> {
  const scenario = (title: string, options: object, run: (t: Test) => Promise<unknown>) =>
    t.test(title, options, async (t) => {
      await run(t);
      await untilWhole(bench);
      t.equal(bench.takeHistory().mostHolders, 1, 'no two servers had the address at once');
    });
  const restart = async (server: Machine): Promise<void> => {
    await server.daemon.exited;
    server.start();
    await server.ready();
  };

  await scenario('the address moves when all processes of its holder are stopped', {}, async () => {
    continueAll(await move(bench, 'SIGSTOP', stopAll));
  });
  await scenario('it moves when they are killed', fullSizeOnly, async () => {
    const kill = ({ host }: Machine) =>
      host.sh(`kill -9 $(ps -eo pid,comm | awk '$2 ~ /^(node|flotilla|perl|MainThread)/ { print $1 }') || true`);
    await restart(await move(bench, 'kill -9', kill));
  });
  for (const component of ['control-plane', 'agent']) {
    await scenario(`it moves when only the ${component} is stopped`, fullSizeOnly, async () => {
      const signal = (server: Machine, name: string) =>
        server.host.sh(`kill -${name} ${server.processOf(component)?.pid}`);
      await signal(await move(bench, `SIGSTOP of the ${component}`, (holder) => signal(holder, 'STOP')), 'CONT');
    });
  }
  await scenario('a clean stop releases it', fullSizeOnly, async (t) => {
    const stop = async (holder: Machine): Promise<void> => {
      await holder.daemon.stop();
      t.notOk(await hasAddress(holder));
      t.match(
        await holder.host.sh('tail -n 20 "$1/logs/supervisor.log"', stateDirectory),
        'gave up the virtual address',
      );
    };
    await restart(await move(bench, 'a clean stop', stop));
  });
}

async function testPartitions(t: Test, bench: Bench): Promise<void> {
  const { hosts, servers, takeHistory } = bench;
  const othersOf = (holder: Machine) => servers.filter((server) => server !== holder).map(({ host }) => host);

  await t.test('a holder that still hears ARP gives way before the next one takes the address', async (t) => {
    const block = (holder: Machine) => {
      const peers = othersOf(holder).map(({ address }) => address);
      return holder.host.sh(
        'nft "$1"',
        `table ip cut { chain in { type filter hook input priority 0; ip saddr { ${peers.join()} } drop; }; }`,
      );
    };
    const { host } = await move(bench, 'a partition that ARP passes', block);
    await host.sh('nft delete table ip cut');
    await untilWhole(bench);
    t.equal(takeHistory().mostHolders, 1);
  });

  await t.test('a holder that hears nothing keeps the address until the partition heals', async (t) => {
    const heals: (() => Promise<void>)[] = [];
    const cut = await move(bench, 'a partition', async (holder) =>
      heals.push(await hosts.partition([holder.host], othersOf(holder))),
    );
    t.ok(await hasAddress(cut));
    for (const heal of heals) await heal();
    const healedMs = performance.now();
    await eventually('the former holder gives way', async () => !(await hasAddress(cut)));
    t.comment(`the former holder was seen without the address after ${Math.round(performance.now() - healedMs)} ms`);
    await untilWhole(bench);
    t.strictSame(takeHistory(), { changes: 2, mostHolders: 2 });
  });
}

async function testLostQuorum(t: Test, bench: Bench): Promise<void> {
  const { hosts, servers, takeHistory, fetch } = bench;
  const holder = await findHolder(servers);
  const others = servers.filter((server) => server !== holder);
  for (const server of others) await stopAll(server);
  // The holder must outlast twice the Lease's duration.
  await delay(14_000);
  t.strictSame([await fetch(virtual), await fetch(`${virtual}:8000`)], ['web', 'web'], 'the holder goes on serving');
  t.strictSame(takeHistory(), { changes: 0, mostHolders: 1 });
  await hosts.outside.sh('ip address add "$1/32" dev segment0', virtual);
  await eventually('the holder gives way to a machine that answers', async () => !(await hasAddress(holder)));
  for (const server of others) continueAll(server);
  await eventually('status names that machine', async () =>
    (await holder.host.flotilla('status')).stdout.includes('hardware address 02:00:00:00:00:01'),
  );
  t.strictSame(
    await Promise.all(servers.map(hasAddress)),
    [false, false, false],
    'no server takes an address that is in use',
  );
  await hosts.outside.sh('ip address delete "$1/32" dev segment0', virtual);
  await untilWhole(bench);
  takeHistory();
}

async function testLosses(t: Test, bench: Bench): Promise<void> {
  const dead = await move(bench, 'a power loss', ({ host }) => host.powerOff());
  t.equal(bench.takeHistory().mostHolders, 1);
  await dead.host.powerOn();
  dead.start();
  await dead.ready();
  await untilWhole(bench);
  const left = await move(bench, 'leave', ({ host }) => host.sh('flotilla leave --yes'));
  await left.host.sh('ip link delete pub0 || true');
  t.equal(await tracesOn(left.host), '');
}
