/** Tests the handling of a machine's addresses and routes, and the check of its pod network. */
import { onOwnSystem } from '../support/own-system.ts';
import { once } from 'node:events';
import { rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { systemClock } from '@flotilla/base';
import { createFiles, describeFailure, override } from '@flotilla/base/test/support/bench';
import { sh } from '@flotilla/linux/test/support/own-machine';
import { createSteppedClock } from '@flotilla/base/test/support/clocks';
import { writeMachineRecord } from '@flotilla/cluster';
import t from 'tap';
import { chooseAddress, overlappingRanges, successorInterface } from '../../dist/system/addresses.js';
import { checkPodNetwork, countTunnelPackets } from '../../dist/system/pod-network.js';
import { type NodeFacts, createContext, nodeWith, serverRecord, signal } from '../support/bench.ts';
import { readFirewallSite } from '../../dist/set-up/firewall-advice.js';
import { createAddressFollower } from '../../dist/supervisor/follow-address.js';

const choose = (given?: string, peer?: string) => chooseAddress({ given, peer });
const wired = { address: '192.0.2.1', interface: 'eth0' };

t.test(
  "chooseAddress uses the given address, the source address of the route to the cluster, or the machine's only address",
  onOwnSystem,
  async (t) => {
    sh('ip address flush dev eth0');
    const noRoute = 'ADDRESS_UNKNOWN: this machine has no default route that tells which interface to use';
    t.equal(await describeFailure(choose()), `${noRoute}: it has no IPv4 address besides loopback`);
    sh('ip address add 192.0.2.1/24 dev eth0');
    t.strictSame(await choose(), { ...wired, why: 'the only one' });
    sh('ip address add 198.51.100.1/24 dev peer0');
    t.match(
      await describeFailure(choose()),
      new RegExp(`^${noRoute}: give --address one of [\\d.]+ \\(\\w+\\), [\\d.]+ \\(\\w+\\)$`),
    );
    t.match(
      await describeFailure(choose('wlan0')),
      /^ADDRESS_UNKNOWN: --address wlan0 is not an address or interface of this machine: give/,
    );
    for (const given of ['eth0', '192.0.2.1'])
      t.strictSame(await choose(given), { ...wired, why: 'as --address says' });
    sh('ip route add default via 192.0.2.254; ip address add 203.0.113.1/24 dev peer0');
    t.strictSame(await choose(), { ...wired, why: 'which has the default route' });
    t.strictSame(await choose(undefined, '203.0.113.9'), {
      address: '203.0.113.1',
      interface: 'peer0',
      why: 'which leads to 203.0.113.9',
    });
  },
);

t.test(
  'successorInterface picks a replacement for a network interface only if that interface no longer exists',
  onOwnSystem,
  async (t) => {
    t.strictSame(await Promise.all(['peer0', 'lo', 'gone0'].map(successorInterface)), ['peer0', 'lo', 'eth0']);
  },
);

t.test(
  'overlappingRanges reports a CIDR that overlaps a local route or address, but ignores a broader route through a gateway',
  onOwnSystem,
  async (t) => {
    sh(
      'ip route add 10.0.0.0/8 via 192.0.2.254; ip route add 172.16.0.0/12 dev eth0; ip route add blackhole 100.64.0.0/24; ip address add 100.65.0.1/32 dev eth0',
    );
    const cases = [
      ['10.244.0.0/16', undefined],
      ['10.0.0.0/8', '10.0.0.0/8 on eth0'],
      ['172.20.0.0/16', '172.16.0.0/12 on eth0'],
      ['100.64.0.0/16', '100.64.0.0/24'],
      ['100.65.0.0/16', '100.65.0.1 on eth0'],
    ] as const;
    for (const [podCidr, network] of cases) {
      const expected =
        network === undefined ? [] : [`the pod range ${podCidr} overlaps this machine's network ${network}`];
      t.strictSame(await overlappingRanges({ podCidr, serviceCidr: '10.96.0.0/12' }), expected);
    }
  },
);

t.test("checkPodNetwork probes only the other Ready nodes that run Flotilla's kubelet", onOwnSystem, async (t) => {
  const node = (name: string, range: string, facts: NodeFacts = {}) => ({
    ...nodeWith(name, { version: 'v1.0.0+flotilla', ...facts }),
    spec: { podCIDRs: [range] },
  });
  // The probes are sent from this network namespace, which has only loopback. So only nodes with a 127.x pod CIDR are
  // reachable.
  sh('ip netns add flotilla-probe; ip -n flotilla-probe link set lo up');
  const ignored = [
    node('own', '10.1.0.0/24'),
    node('down', '10.2.0.0/24', { ready: 'False' }),
    node('kubeadm', '10.3.0.0/24', { version: 'v1.0.0' }),
  ];
  let [items, calls] = [ignored, 0];
  const server = createServer((_, response) => {
    response.writeHead(calls++ === 0 ? 403 : 200, { 'content-type': 'application/json' });
    response.end(JSON.stringify({ kind: 'NodeList', apiVersion: 'v1', metadata: { resourceVersion: '1' }, items }));
  }).listen(8080, '127.0.0.1');
  t.teardown(() => server.close().closeAllConnections());
  await once(server, 'listening');
  const kubeconfig = '/run/kubeconfig';
  const [clusters, users] = [[{ name: 'a', cluster: { server: 'http://127.0.0.1:8080' } }], [{ name: 'a', user: {} }]];
  writeFileSync(
    kubeconfig,
    JSON.stringify({
      clusters,
      users,
      contexts: [{ name: 'a', context: { cluster: 'a', user: 'a' } }],
      'current-context': 'a',
    }),
  );
  let nowMs = 0;
  override(t, systemClock, 'monotonicMs', () => (nowMs += 4_000));
  const check = () => checkPodNetwork({ kubeconfig, nodeName: 'own', signal });

  t.equal(await check(), 'no other node is Ready, so the pod network was not checked');
  items = [...ignored, node('a', '127.0.1.0/24'), node('b', '127.0.2.0/24')];
  t.equal(await check(), 'pods reach the pods of a, b');
  // Nothing listens on the kubelet's port of this address, as on a machine on which Flotilla has just been stopped.
  items = [...items, node('s', '10.6.0.0/24', { address: '127.0.0.1' })];
  t.equal(
    await check(),
    'pods reach the pods of a, b; pods do not reach the pods of s, where Flotilla seems to be stopped. If it is running there, ' +
      'a firewall rejects this machine: open UDP port 4789 (VXLAN) between the machines, in both directions',
  );
  items = [
    ...items,
    node('c', '10.4.0.0/24', { address: '192.0.2.7' }),
    node('d', '10.5.0.0/24', { address: '192.0.2.8' }),
  ];
  t.equal(
    await describeFailure(check()),
    'POD_NETWORK_BLOCKED: pods on own do not reach pods on c (192.0.2.7), d (192.0.2.8): open UDP port 4789 (VXLAN) between the machines, in both directions',
  );
  createFiles('/etc/cni/net.d', { '05-cilium.conflist': '{}' });
  t.equal(
    await check(),
    'the pod network is left to the CNI plugins of /etc/cni/net.d/05-cilium.conflist, and was not checked',
  );
  rmSync('/etc/cni', { recursive: true });
});

t.test("readFirewallSite finds the subnet of the machine's address, if it has one", onOwnSystem, async (t) => {
  const { state } = createContext(t);
  t.hasStrict(await readFirewallSite(serverRecord, state), { role: 'server', subnet: '192.0.2.0/24' });
  t.equal((await readFirewallSite({ ...serverRecord, address: '10.0.0.1' }, state)).subnet, undefined);
  t.equal(countTunnelPackets(), 0);
});

t.test(
  'after a restart, a machine still knows which addresses are not its own, and waits for its own',
  onOwnSystem,
  async (t) => {
    const clock = createSteppedClock();
    const context = { ...createContext(t), clock };
    const record = { ...serverRecord, settings: { ...serverRecord.settings, virtualAddress: '192.0.2.100' } };
    const assign = (...addresses: string[]) =>
      sh(`ip address flush dev eth0; for one in ${addresses.join(' ')}; do ip address add $one/24 dev eth0; done`);
    writeMachineRecord(context.state, record);
    assign('192.0.2.1', '192.0.2.50');
    for (const damaged of ['{', 'null', '{"address":"192.0.2.1"}']) {
      writeFileSync(context.state.addresses, damaged);
      t.strictSame(await createAddressFollower(context).awaitAddress(), record);
    }
    assign('192.0.2.100', '10.244.0.1', '192.0.2.50');
    const waiting = createAddressFollower(context).awaitAddress();
    while (clock.monotonicMs() < 16_000) await clock.step();
    assign('192.0.2.1');
    await clock.wake();
    t.strictSame(await waiting, record);
    t.match(context.said(), ['192.0.2.50 may be a floating address', 'the address 192.0.2.1 is back']);
  },
);
