/**
 * Tests the reconciliation passes that set up and repair a machine's part of the pod network, against the real kernel.
 */
import { until } from '@flotilla/base/test/support/until';
import { coverDirectory, sh, standIn } from '@flotilla/linux/test/support/own-machine';
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { existsSync, readFileSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import type { TableKeeper } from '@flotilla/linux';
import {
  createDirectory,
  createFiles,
  createRecordingLogger,
  describeFailure,
} from '@flotilla/base/test/support/bench';
import { removeMachineNetwork, writeCniConfig } from '@flotilla/network';
import { applyCorrections } from '../../dist/machine/kernel-network.js';
import { followLinkChanges } from '../../dist/machine/link-changes.js';
import { type MachineNetworkSettings, createMachineNetwork } from '../../dist/machine-network.js';
import { hasLegacyIptables } from '../../dist/machine/machine-firewall.js';
import { correctSysctl } from '../../dist/machine/sysctls.js';
import {
  asRootOfNode as options,
  createUplink,
  distantNode,
  listNodeRoutes,
  neighborNode,
  ownNode,
  settings,
  splitLines,
  startPod,
} from '../support/machine.ts';
import { createNode } from '../support/nodes.ts';

const nodes = [ownNode, neighborNode, distantNode];
const readSysctls = (...paths: readonly string[]): string =>
  sh(`cd /proc/sys/net; cat ${paths.join(' ')}`).replaceAll('\n', ' ');
const repaired = (...changes: readonly string[]) => [
  'warn',
  'repaired the pod network',
  { count: changes.length, changes: changes.join('; ') },
];

function openNetwork(t: Test, changed: Partial<MachineNetworkSettings> = {}) {
  createUplink(t);
  const [logger, running, writes] = [createRecordingLogger(), new Set<string>(), [] as string[]];
  const rewrites = new Map<string, () => Promise<void>>();
  const keeper: TableKeeper = {
    add(table, { rewrite }) {
      rewrites.set(table, rewrite);
      return { write: (change) => change().then(() => void writes.push(table)) };
    },
    close: () => Promise.resolve(),
  };
  const network = createMachineNetwork({ ...settings, ...changed, keeper, logger, runningAddresses: () => running });
  return { network, logger, running, writes, rewrites };
}

/** Simulates a pod at 10.244.1.5 that the CNI plugin `ptp` has attached through the link `veth00000001`. */
async function startPtpPod(t: Test) {
  const pod = await startPod(t);
  sh(`ip link set pod0af40105 down; ip link set pod0af40105 name veth00000001 up
    ip address add 10.244.1.1 dev veth00000001; ip route replace 10.244.1.5 dev veth00000001 scope host`);
  return pod;
}

t.test(
  'a node routes pod traffic directly to nodes on its subnet and through the VXLAN tunnel to others, and repairs both kinds of route',
  options,
  async (t) => {
    const { network, logger, writes, rewrites } = openNetwork(t);
    await network.guardLinks();
    t.strictSame([writes.splice(0), network.isConnected()], [['inet flotilla-links', 'arp flotilla-links'], false]);
    sh('ip route add 10.244.9.0/24 dev uplink proto 244; ip route add 10.244.8.0/24 dev uplink proto 244 table 7');
    sh('ip neighbour add 192.0.2.99 lladdr 02:00:00:00:00:01 dev uplink');
    await network.connect([...nodes, createNode('unreported', [])]);
    const routes = [
      '10.244.2.0/24 via 192.0.2.12 dev uplink',
      '10.244.3.0/24 via 10.244.3.0 dev flotilla-vxlan onlink',
    ];
    t.strictSame([listNodeRoutes(), writes.splice(0), network.isConnected()], [routes, ['inet flotilla-pods'], true]);
    t.match(
      sh('ip -d address show flotilla-vxlan'),
      /mtu 1350 .*vxlan id 244 local 192.0.2.11 .*dstport 4789 .*inet 10.244.1.0\/32/s,
    );
    t.match(sh('nft list set inet flotilla-pods nodes'), /\{ 192.0.2.11, 192.0.2.12,\s+198.51.100.13 \}/);
    await network.connect(nodes);
    await network.checkIptables();
    t.strictSame([writes, logger.lines, existsSync('/run/netns/flotilla-probe')], [[], [], false]);
    t.equal(readSysctls('ipv4/ip_forward', 'ipv6/conf/all/forwarding'), '1 0');

    sh('ip route delete 10.244.2.0/24; ip neighbour delete 10.244.3.0 dev flotilla-vxlan');
    sh('bridge fdb delete 02:f1:c6:33:64:0d dev flotilla-vxlan');
    await network.connect(nodes);
    t.strictSame(logger.take(), [
      repaired(
        'ip neighbour replace 10.244.3.0 lladdr 02:f1:c6:33:64:0d dev flotilla-vxlan',
        'bridge fdb replace 02:f1:c6:33:64:0d dev flotilla-vxlan dst 198.51.100.13',
        'ip route replace 10.244.2.0/24 proto 244 via 192.0.2.12',
      ),
    ]);
    sh('cd /proc/sys/net/ipv4/conf; echo 0 | tee uplink/forwarding flotilla-vxlan/forwarding switch/forwarding');
    network.checkSysctls();
    const forwarding = ['uplink', 'flotilla-vxlan'].map((link) => `sysctl net/ipv4/conf/${link}/forwarding=1`);
    t.strictSame(logger.take(), [repaired(...forwarding)]);

    sh('nft flush ruleset');
    await rewrites.get('inet flotilla-pods')?.();
    t.equal(sh('nft list tables'), 'table inet flotilla-pods', 'the keeper can have a table written again');
    await network.connect([ownNode, neighborNode]);
    t.strictSame([listNodeRoutes(), sh('ip link show type vxlan'), logger.lines], [routes.slice(0, 1), '', []]);
  },
);

t.test('in vxlan mode, IPv4 and IPv6 routes use the tunnel even for a node on the same subnet', options, async (t) => {
  const ranges = { ownRanges: ['10.244.1.0/24', 'fd00:244:1::/64'], clusterRanges: ['10.244.0.0/16', 'fd00:244::/32'] };
  const { network, logger } = openNetwork(t, { ...ranges, mode: 'vxlan' });
  await startPod(t);
  const others = [createNode('neighbor', ['192.0.2.12'], ['10.244.2.0/24', 'fd00:244:2::/64'])];
  await network.connect(others);
  await network.connect(others);
  t.strictSame([listNodeRoutes(), logger.lines], [['10.244.2.0/24 via 10.244.2.0 dev flotilla-vxlan onlink'], []]);
  t.match(sh('ip -6 route show proto 244'), /^fd00:244:2::\/64 via fd00:244:2:: dev flotilla-vxlan /);
  const ofPod = ['accept_ra', 'accept_redirects', 'disable_ipv6'].map((name) => `ipv6/conf/pod0af40105/${name}`);
  t.equal(readSysctls('ipv6/conf/all/forwarding', ...ofPod), '1 0 0 0');

  const many = Array.from({ length: 21 }, (_, i) => createNode(`n${i}`, ['192.0.2.12'], [`10.244.${i + 2}.0/24`]));
  await network.connect(many);
  sh('ip route flush proto 244');
  await network.connect(many);
  const { count, changes } = logger.lines[0]?.[2] ?? {};
  t.strictSame([count, String(changes).split('; ').length], [21, 20], 'a line of the log names at most 20 changes');
});

t.test(
  "a pod's host-side network interface gets anti-spoofing settings, and is repaired or recreated if it is changed or deleted while the pod runs",
  options,
  async (t) => {
    const { network, logger, running } = openNetwork(t);
    const pod = await startPod(t);
    const [ipv4, ipv6] = ['ipv4/conf/pod0af40105', 'ipv6/conf/pod0af40105'];
    sh(
      `cd /proc/sys/net/${ipv4}; echo 1 | tee accept_redirects accept_source_route route_localnet; ip route delete 10.244.1.5`,
    );
    const guarded = ['forwarding', 'rp_filter', 'accept_redirects', 'accept_source_route', 'route_localnet'];
    const readGuards = () =>
      readSysctls(...guarded.map((name) => `${ipv4}/${name}`), `${ipv6}/accept_ra`, `${ipv6}/disable_ipv6`);
    await network.guardLinks();
    t.strictSame([readGuards(), logger.take()], ['1 1 0 0 0 0 1', []], 'the first pass is no repair');
    sh('ip link set pod0af40105 down');
    await network.guardLinks();
    const route = 'ip route replace 10.244.1.5 dev pod0af40105 scope link src 192.0.2.11';
    t.strictSame(logger.take(), [repaired('ip link set pod0af40105 up', route)]);

    running.add('10.244.1.5');
    sh('ip link delete pod0af40105');
    network.checkSysctls();
    const removeStandIn = standIn(t, 'lsns', 'echo "unassigned 1"; echo "0 0"');
    t.equal(
      await describeFailure(network.guardLinks()),
      "NETWORK_SETUP_FAILED: the pod at 10.244.1.5 has lost its link pod0af40105, which can't be recreated because no process runs in the pod: delete the pod",
    );
    removeStandIn();
    await network.guardLinks();
    t.strictSame([readGuards(), logger.take()], ['1 1 0 0 0 0 1', [repaired('link pod0af40105')]]);
    t.match(pod.run('ip address show eth0'), /mtu 1350 .* inet 10.244.1.5\/32 /s);
    t.strictSame(splitLines(pod.run('ip route')), [
      'default via 192.0.2.11 dev eth0',
      '192.0.2.11 dev eth0 scope link',
    ]);

    const server = createSocket('udp4').bind(5353, '192.0.2.11');
    t.teardown(() => void server.close());
    await once(server, 'listening');
    // Disable the reverse path filter, so that only the nftables rules stop the pod from forging its source address.
    sh(`cd /proc/sys/net/ipv4/conf; echo 0 | tee all/rp_filter pod0af40105/rp_filter`);
    pod.run(`ip address add 10.244.1.6 dev eth0; perl -MSocket -e 'for ("10.244.1.6", "10.244.1.5") {
    socket my $s, AF_INET, SOCK_DGRAM, 0; bind $s, pack_sockaddr_in 0, inet_aton $_;
    send $s, $_, 0, pack_sockaddr_in 5353, inet_aton "192.0.2.11" }'`);
    t.equal(
      String((await once(server, 'message'))[0]),
      '10.244.1.5',
      'the pod is connected, and only with its own address',
    );
  },
);

t.test(
  'network repair recreates a deleted interface of the ptp CNI plugin with its gateway, but leaves the interfaces of custom CNI plugins alone',
  options,
  async (t) => {
    const { network, running } = openNetwork(t, { linkMaker: 'ptp' });
    const pod = await startPtpPod(t);
    running.add('10.244.1.5');
    const keeper = { add: () => ({ write: () => Promise.resolve() }), close: () => Promise.resolve() };
    const common = { keeper, logger: createRecordingLogger(), runningAddresses: () => running };
    await createMachineNetwork({ ...settings, ...common, linkMaker: 'plugins' }).guardLinks();
    t.equal(readSysctls('ipv6/conf/veth00000001/disable_ipv6'), '0');
    await network.guardLinks();
    sh('ip link delete veth00000001');
    await network.guardLinks();
    t.strictSame(splitLines(pod.run('ip route')), [
      'default via 10.244.1.1 dev eth0',
      '10.244.1.1 dev eth0 scope link',
    ]);
  },
);

/** Scenarios that delete a pod's link and hinder its detection or repair. `reconcile` runs one reconciliation pass. */
const awkwardDeletions: Record<string, (t: Test, reconcile: () => Promise<void>) => Promise<void>> = {
  async "the deletion happens between the kubelet's query of the routes and its query of the links"(t, reconcile) {
    // Only the batch of queries has the option `-details`. Run its lines one by one, and delete the link before the last.
    const removeStandIn = standIn(
      t,
      'ip',
      `[ "$2" = -details ] || exec ip "$@"
      while read -r query; do
        if [ "$query" = 'address show' ]; then ip link delete veth00000001; fi
        echo "$query" | ip "$@"
      done`,
    );
    await reconcile();
    removeStandIn();
  },
  async 'its replacement loses its address and route right after being created'(_t, reconcile) {
    sh('ip link delete veth00000001');
    await reconcile();
    sh('ip address flush veth00000001; ip link set veth00000001 down');
  },
  async "the first attempts to configure the pod's end of its replacement fail"(t, reconcile) {
    sh('ip link delete veth00000001');
    // Run only the first three commands, which leaves the pod without its default route.
    const removeStandIn = standIn(t, 'nsenter', 'head -n 3 | nsenter "$@"; echo interrupted; exit 1');
    for (const pass of ['first', 'second']) {
      await t.rejects(reconcile(), { message: 'nsenter: interrupted' }, `the ${pass} pass reports the failure`);
    }
    removeStandIn();
  },
};

for (const [circumstance, deleteLink] of Object.entries(awkwardDeletions)) {
  t.test(`a pod's deleted network interface is restored even if ${circumstance}`, options, async (t) => {
    const { network, logger, running } = openNetwork(t, { linkMaker: 'ptp' });
    const pod = await startPtpPod(t);
    running.add('10.244.1.5');
    await network.guardLinks();
    await deleteLink(t, () => network.guardLinks());
    await network.guardLinks();
    t.match(sh('ip route; ip -oneline address'), /^10.244.1.5 dev veth00000001 .*veth00000001 +inet 10.244.1.1\//ms);
    t.match(pod.run('ip route; ip address'), /^default via 10.244.1.1 dev eth0.* inet 10.244.1.5\//s);
    await network.guardLinks();
    const recreations = logger.lines.filter(([, , fields]) => fields?.['changes'] === 'link veth00000001');
    t.equal(recreations.length, 1, 'the new link is logged once');
  });
}

t.test(
  "a pod's deleted network interface is recreated and configured only while the pod is running",
  options,
  async (t) => {
    const { network, running } = openNetwork(t, { linkMaker: 'ptp' });
    await startPtpPod(t);
    await network.guardLinks();
    sh('ip link delete veth00000001');
    await network.guardLinks();
    t.notMatch(sh('ip link'), 'veth00000001', 'the link of a pod that is not running stays deleted');

    running.add('10.244.1.5');
    standIn(t, 'nsenter', 'echo interrupted; exit 1');
    await t.rejects(network.guardLinks(), { message: 'nsenter: interrupted' }, 'the repair begins once the pod runs');
    running.clear();
    await t.resolves(network.guardLinks(), 'the repair is not retried after the pod has ended');
  },
);

for (const family of ['inet', 'arp']) {
  t.test(
    `the pod network is not connected while only its ${family} table for links is rejected`,
    options,
    async (t) => {
      const { network } = openNetwork(t);
      const script = `rules=$(cat); case "$rules" in *"${family} flotilla-links"*) echo rejected >&2; exit 1;; esac; echo "$rules" | nft "$@"`;
      const removeStandIn = standIn(t, 'nft', script);
      t.strictSame(
        [await describeFailure(network.connect(nodes)), network.isConnected()],
        ['NFT_FAILED: rejected', false],
      );
      removeStandIn();
      await network.connect(nodes);
      t.equal(network.isConnected(), true);
    },
  );
}

t.test(
  'pod network setup continues with its other steps after one fails, but creates no VXLAN tunnel if the nftables rules cannot be written',
  options,
  async (t) => {
    const { network, writes } = openNetwork(t);
    const removeStandIn = standIn(t, 'nft', 'echo "no nftables" >&2; exit 1');
    t.equal(await describeFailure(network.connect(nodes)), 'NFT_FAILED: no nftables');
    t.strictSame([readSysctls('ipv4/ip_forward'), listNodeRoutes(), network.isConnected()], ['1', [], false]);
    removeStandIn();
    await network.connect(nodes);
    t.equal(writes.length, 3, 'a table that failed is written by the next pass');
    sh('ip address flush uplink');
    const failure = await describeFailure(network.guardLinks());
    t.equal(failure, 'NETWORK_SETUP_FAILED: no link of this machine has the address 192.0.2.11');

    const commands = [
      { tool: 'ip', command: 'link set absent up' },
      { tool: 'ip', command: 'link set uplink mtu 1300' },
      { tool: 'bridge', command: 'fdb delete 02:00:00:00:00:01 dev absent' },
      { tool: 'ip', command: 'link set uplink alias corrected' },
    ] as const;
    await t.rejects(applyCorrections(commands), {
      code: 'NETWORK_SETUP_FAILED',
      message: /^ip: Cannot find device "absent"/,
    });
    t.match(sh('ip link show uplink'), /mtu 1300 .*alias corrected/s);
    t.throws(() => correctSysctl({ path: 'ipv4/conf', value: 1 }), { code: 'EISDIR' });
    const descriptors = readdirSync('/proc/self/fd').length;
    t.strictSame(
      [correctSysctl({ path: 'ipv4/ip_forward', value: 1 }), readdirSync('/proc/self/fd').length],
      [false, descriptors],
    );
  },
);

t.test(
  'on a machine whose network Flotilla manages, setup adds iptables accept rules and a network namespace for health probes, and cleanup removes both',
  options,
  async (t) => {
    const { network, logger } = openNetwork(t, { isManaged: true });
    sh('iptables -P FORWARD DROP');
    const countOpenings = (): number => sh('iptables -S FORWARD').split('flotilla-pods').length - 1;
    await network.guardLinks();
    await network.checkIptables();
    t.strictSame(
      [countOpenings(), existsSync('/run/netns/flotilla-probe')],
      [0, false],
      'not before the nodes are known',
    );
    const removeStandIn = standIn(t, 'iptables', '[ "$2" = -S ] && echo "-P FORWARD DROP"');
    await t.rejects(network.connect(nodes), { code: 'NETWORK_SETUP_FAILED' });
    t.equal(network.isConnected(), false);
    removeStandIn();
    await network.connect(nodes);
    t.strictSame([network.isConnected(), countOpenings(), logger.take()], [true, 3, []]);
    t.match(sh('ip route get 10.244.1.255'), 'dev flotilla-probe src 192.0.2.11');

    const opening = '-s 10.244.0.0/16 -m comment --comment flotilla-pods -j ACCEPT';
    sh(`iptables -D FORWARD ${opening}`);
    await network.checkIptables();
    sh('ip route delete 10.244.1.255; echo 0 > /proc/sys/net/ipv4/conf/flotilla-probe/forwarding');
    await network.connect(nodes);
    t.strictSame(logger.take(), [
      repaired(`iptables -I FORWARD ${opening}`),
      repaired('sysctl net/ipv4/conf/flotilla-probe/forwarding=1'),
      repaired('route to 10.244.1.255'),
    ]);

    const directory = join(createDirectory(t), 'cni/net.d');
    await writeCniConfig(directory, settings);
    const ipam = {
      type: 'host-local',
      dataDir: '/run/flotilla/cni',
      ranges: [[{ subnet: '10.244.1.0/24' }]],
      routes: [{ dst: '0.0.0.0/0' }],
    };
    t.strictSame(JSON.parse(readFileSync(join(directory, '10-flotilla.conflist'), 'utf8')), {
      cniVersion: '0.4.0',
      name: 'flotilla',
      plugins: [{ type: 'ptp', mtu: 1350, ipam }],
    });
    for (let time = 0; time < 2; time++) await removeMachineNetwork(directory);
    t.strictSame([readdirSync(directory), listNodeRoutes(), countOpenings()], [[], [], 0]);
    t.notMatch(sh('nft list tables; ip link; ip netns'), 'flotilla');
  },
);

t.test('hasLegacyIptables is true only if legacy iptables has a filter table', options, async (t) => {
  const directory = `/proc/${process.pid}/net`;
  coverDirectory(t, directory, {});
  t.equal(hasLegacyIptables(), false);
  createFiles(directory, { ip_tables_names: 'nat\n' });
  t.equal(hasLegacyIptables(), false);
  createFiles(directory, { ip_tables_names: 'nat\nfilter\n' });
  t.equal(hasLegacyIptables(), true);
});

t.test(
  'followLinkChanges reports kernel network changes, except neighbor entries of links other than the tunnel',
  options,
  async (t) => {
    const stop = new AbortController();
    let changes = 0;
    const following = followLinkChanges(() => changes++, stop.signal);
    await until(() => sh('ip route add 10.9.0.0/24 dev lo; ip route delete 10.9.0.0/24') === '' && changes > 0);
    stop.abort();
    await following;

    const cases = {
      'echo "[NEIGH]192.0.2.1 dev uplink REACHABLE"': 0,
      'echo "[NEIGH]Deleted 10.244.3.0 dev flotilla-vxlan PERMANENT"': 1,
      'echo "No buffer space available" >&2': 1,
      'for object in link address route neigh; do case " $* " in *" $object "*) echo "[$object]";; esac; done': 4,
    };
    for (const [script, expected] of Object.entries(cases)) {
      standIn(t, 'ip', script);
      changes = 0;
      await followLinkChanges(() => changes++, new AbortController().signal);
      t.equal(changes, expected, script);
    }
  },
);
