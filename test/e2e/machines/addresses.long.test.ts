/**
 * End-to-end tests of a cluster of three servers that share a virtual IP address. The first server also has a public
 * address on a second interface, and the second server is behind NAT.
 */
import { setTimeout as delay } from 'node:timers/promises';
import { ingresses, services } from '@flotilla/api';
import type { ApiClient } from '@flotilla/api-client';
import { reportMeasurement } from '@flotilla/base/test/support/measurements';
import { fullSizeOnly } from '@flotilla/base/test/support/test-run';
import { sendSignal } from '@flotilla/linux';
import t, { type Test } from 'tap';
import { type Hosts, hostsMissing, openHosts } from '../../support/hosts/hosts.ts';
import { internetAddress } from '../../support/hosts/network.ts';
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
  /** An API client that is connected to the first server. */
  readonly api: ApiClient;
  /**
   * Fetches a URL from the test network's router and returns the body. Returns an empty string if the request fails.
   */
  fetch(url: string): Promise<string>;
  /**
   * Returns how many times a host added or removed the virtual address since the last call, and the largest number of
   * hosts that held the address at the same time. The changes are counted in the order in which the kernel reported
   * them.
   */
  takeHistory(): { readonly changes: number; readonly mostHolders: number };
  /**
   * Maps the name of each fault to the seconds from the start of the fault until another server answered on the virtual
   * address.
   */
  readonly moveSeconds: Map<string, number>;
}

void t.test(
  'a cluster of three servers answers on a virtual IP address, which fails over between the servers',
  { skip: hostsMissing() },
  async (t) => {
    const bench = await openBench(t, await openHosts(t));
    await testFurtherAddresses(t, bench);
    await testMoves(t, bench);
    await t.test(
      'the virtual IP address moves to another server when its holder is cut off by a network partition',
      fullSizeOnly,
      (t) => testPartitions(t, bench),
    );
    await t.test(
      'the holder of the virtual IP address keeps serving on it while the store has no quorum',
      fullSizeOnly,
      (t) => testLostQuorum(t, bench),
    );
    await t.test(
      'the virtual IP address moves to another server when its holder loses power or leaves the cluster',
      fullSizeOnly,
      (t) => testLosses(t, bench),
    );
    for (const [fault, seconds] of bench.moveSeconds) {
      t.comment(fault);
      reportMeasurement(t, 'failover of the virtual address', seconds);
    }
  },
);

async function openBench(t: Test, hosts: Hosts): Promise<Bench> {
  const [a, b, c] = await Promise.all([hosts.add('a'), hosts.add('b'), hosts.add('c')]);
  await t.test(
    'flotilla init rejects a --virtual-ip that another machine already uses, and leaves the machine unchanged',
    async (t) => {
      const { stderr } = await a.flotilla('init', '--foreground', '--virtual-ip', b.address);
      t.match(stderr, '--virtual-ip 192.0.2.12 is in use by the machine with the hardware address 02:00:00:00:00:0c');
      t.equal(await tracesOn(a), '');
    },
  );
  const takeHistory = await watchAddress(t, hosts);
  const first = startMachine(a, 'init', '--virtual-ip', virtual);
  await first.ready();
  // The other addresses are removed from the join string, so that the second server must join through the virtual
  // address.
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

/**
 * Returns the manifests of a LoadBalancer Service and of an EndpointSlice that points it at the HTTP server that this
 * test runs.
 */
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

/**
 * Starts recording which hosts hold the virtual address, and returns a function that reads the record. A single netlink
 * socket on the router receives the address changes of all hosts, so the recorded order does not depend on timing.
 */
async function watchAddress(t: Test, { outside }: Hosts): Promise<Bench['takeHistory']> {
  // Listing the links makes the kernel assign an ID to each host's network namespace, which `ip monitor all-nsid`
  // needs.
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

/**
 * Waits until one of `candidates` holds the virtual address, the API server, the Ingress and the LoadBalancer answer on
 * that address, and the router's ARP cache has the holder's MAC address.
 */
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

  await t.test(
    'the API server certificates, the kubeconfig and the join string contain the virtual IP address',
    async (t) => {
      await untilServed(bench, servers);
      t.match(await printedJoinString(a), `@${virtual}:6443,${a.host.address}:6443/`);
      const verified = 'curl -fsS --cacert "$1/pki/ca.crt" --connect-to "::$3:" "https://$2:6443/livez"';
      for (const { host } of servers) {
        t.match(await host.sh('cat "$1/kubeconfig"', stateDirectory), `https://${virtual}:6443`);
        t.equal(await host.sh(verified, stateDirectory, virtual, host.address), 'ok');
        t.notMatch(await host.sh('cat "$1/api-servers.json"', stateDirectory), virtual);
      }
      t.match(await (await findHolder(servers)).host.sh('ip address show to "$1"', virtual), /valid_lft [0-4]sec/);
    },
  );

  await t.test(
    'an IP address that is added to a running machine serves Ingresses and LoadBalancers, but not node ports',
    async (t) => {
      await a.host.sh(
        'ip link add pub0 up type veth peer name pub1; ip link set pub1 up; ip address add "$1/32" dev pub0',
        publicAddress,
      );
      await hosts.outside.sh('ip route add "$1" via "$2"', publicAddress, a.host.address);
      for (const url of [publicAddress, `${publicAddress}:8000`, `${a.host.address}:30800`])
        await untilPage(bench, url);
      t.strictSame([await fetch(`${publicAddress}:30800`), await fetch(`${virtual}:30800`)], ['', '']);
      await untilListed(virtual, publicAddress, natAddress);
    },
  );

  await t.test(
    'a LoadBalancer does not take over a port that a host program listens on, at either the public or the virtual address',
    async (t) => {
      const programs = servers.map(({ host }) => host.start(['busybox', 'httpd', '-f', '-p', '22', '-h', '/etc']));
      t.teardown(async () => void (await Promise.all(programs.map((program) => program.stop()))));
      for (const { host } of servers) await untilPage(bench, `${host.address}:22/hostname`, host.name);
      await kubectl.apply(
        ...balancerFor('ssh', { port: 22 }),
        ...balancerFor('api', { port: 6443 }),
        ...balancerFor('last', { port: 8001 }),
      );
      // `fetch` allows half a second for connecting, including the TLS handshake. That is too short for the requests
      // below, which are not retried.
      const fetchPatiently = (url: string) => hosts.outside.sh('curl -fsSk --max-time 60 "$1"', url);
      for (const address of [publicAddress, virtual]) {
        await untilPage(bench, `${address}:8001`);
        t.match(await fetchPatiently(`${address}:22/hostname`), /^[abc]$/);
        t.equal(await fetchPatiently(`https://${address}:6443/livez`), 'ok');
      }
    },
  );

  await t.test(
    'edits to the flotilla-addresses ConfigMap change which addresses serve node ports, and the ports stay reachable if it is deleted',
    async (t) => {
      await t.rejects(configure({ nodePorts: 'yes' }), /nodePorts must be "cluster", "all", or IPv4 CIDRs/);
      await configure({ nodePorts: 'all' });
      await untilPage(bench, `${publicAddress}:30800`);
      await kubectl('delete', 'configmap', '-n', 'kube-system', 'flotilla-addresses');
      for (const port of [80, 8000, 30_800]) await untilPage(bench, `${publicAddress}:${port}`, '');
      await untilListed(virtual, natAddress);
      await untilServed(bench, servers);
    },
  );
}

/**
 * Injects a fault into the server that holds the virtual address, waits until another server answers on the address,
 * and records how long that took.
 * @returns the former holder
 */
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

/** Freezes all processes of a host with SIGSTOP. The host's kernel network stack keeps running. */
const stopAll = ({ host }: Machine): Promise<string> => host.sh('kill -s STOP -- -1');

/**
 * Sends SIGCONT to all processes of a host. This includes `nsenter`, which stopped together with its child but is
 * outside the host's PID namespace.
 */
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

  await scenario(
    'the virtual IP address moves when all processes of its holder are frozen with SIGSTOP',
    {},
    async () => {
      continueAll(await move(bench, 'SIGSTOP', stopAll));
    },
  );
  await scenario(
    'the virtual IP address moves when the Flotilla processes of its holder are killed',
    fullSizeOnly,
    async () => {
      const kill = ({ host }: Machine) =>
        host.sh(`kill -9 $(ps -eo pid,comm | awk '$2 ~ /^(node|flotilla|perl|MainThread)/ { print $1 }') || true`);
      await restart(await move(bench, 'kill -9', kill));
    },
  );
  for (const component of ['control-plane', 'agent']) {
    await scenario(
      `the virtual IP address moves when only the ${component} process of its holder is frozen with SIGSTOP`,
      fullSizeOnly,
      async () => {
        const signal = (server: Machine, name: string) =>
          server.host.sh(`kill -${name} ${server.processOf(component)?.pid}`);
        await signal(await move(bench, `SIGSTOP of the ${component}`, (holder) => signal(holder, 'STOP')), 'CONT');
      },
    );
  }
  await scenario('a server that shuts down cleanly releases the virtual IP address', fullSizeOnly, async (t) => {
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

  await t.test(
    'a partitioned server that still receives ARP releases the virtual IP address before the next holder takes it',
    async (t) => {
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
    },
  );

  await t.test(
    'a fully partitioned server keeps the virtual IP address, and releases it when the partition heals',
    async (t) => {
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
    },
  );
}

async function testLostQuorum(t: Test, bench: Bench): Promise<void> {
  const { hosts, servers, takeHistory, fetch } = bench;
  const holder = await findHolder(servers);
  const others = servers.filter((server) => server !== holder);
  for (const server of others) await stopAll(server);
  // Wait for twice the Lease's duration, to check that the Lease's holder keeps the virtual IP address although it
  // cannot renew the Lease.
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
