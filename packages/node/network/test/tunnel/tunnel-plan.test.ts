/** Tests the pure decisions of the tunnel: its peers and relays, the switch from VXLAN, and the corrections. */
import { type Node, type TunnelStage, isServerNode, readTunnelReport, tunnelAnnotation } from '@flotilla/api';
import t from 'tap';
import { type Peer, type Phase, findMembers, nextPhase, planPeers } from '../../dist/tunnel/tunnel-plan.js';
import { type DevicePeer, peerCorrections } from '../../dist/tunnel/wireguard.js';
import { createNode, createTunnelNode, keyFor } from '../support/nodes.ts';

const behindNat = { address: undefined };
const servers = ['a', 'b', 'c'].map((name, i) => createTunnelNode(name, i + 1, { isServer: true }));

function peersOf(nodeName: string, nodes: readonly Node[]): readonly Peer[] {
  const own = nodes.find(({ metadata }) => metadata.name === nodeName) as Node;
  const { address, unreached } = readTunnelReport(own) ?? {};
  const end = {
    nodeName,
    nodeAddress: address ?? '192.168.7.20',
    ownRanges: own.spec.podCIDRs ?? [],
    clusterRanges: ['10.244.0.0/15'],
    serviceRange: '10.96.0.0/12',
    isBehindNat: address === undefined,
  };
  return planPeers(findMembers(nodes, end), { ...end, isServer: isServerNode(own), unreached });
}

const describe = (peers: readonly Peer[]) =>
  peers.map(({ nodeName, allowedIps }) => `${nodeName} ${allowedIps.join(' ')}`);
const carrierOf = (range: string, peers: readonly Peer[]) =>
  peers.find(({ allowedIps }) => allowedIps.includes(range))?.nodeName;

t.test('a worker behind NAT peers only with servers, and other workers reach it through one', async (t) => {
  const server = createTunnelNode('a', 1, { isServer: true, externalAddresses: ['2001:db8::a'] });
  const nodes = [createTunnelNode('n', 4, behindNat), createTunnelNode('v', 5), createTunnelNode('w', 6), server];
  const [a, v, w] = ['10.244.1.0/24 192.0.2.1/32', '10.244.5.0/24 192.0.2.5/32', '10.244.6.0/24 192.0.2.6/32'];
  t.strictSame(describe(peersOf('a', nodes)), ['n 10.244.4.0/24', `v ${v}`, `w ${w}`]);
  t.strictSame(describe(peersOf('n', nodes)), [`a ${a} ${v} ${w}`]);
  t.strictSame(describe(peersOf('w', nodes)), [`a ${a} 10.244.4.0/24`, `v ${v}`]);
  t.strictSame(
    ['a', 'n', 'w'].map((name) => peersOf(name, nodes)[0]?.hosts),
    [[], ['192.0.2.1', '2001:db8::a'], ['192.0.2.1']],
  );
});

t.test('two workers choose the same relay, and one that both reach if there is one', async (t) => {
  const subsets = [[], ['a'], ['b'], ['c'], ['a', 'b'], ['a', 'c'], ['b', 'c'], ['a', 'b', 'c']];
  for (const ofN of subsets) {
    for (const ofO of subsets) {
      const n = createTunnelNode('n', 4, { ...behindNat, unreached: ofN });
      const o = createTunnelNode('o', 5, { ...behindNat, unreached: ofO });
      const relay = carrierOf('10.244.5.0/24', peersOf('n', [...servers, n, o])) ?? '';
      t.equal(carrierOf('10.244.4.0/24', peersOf('o', [o, n, ...servers.toReversed()])), relay);
      const unreached = new Set([...ofN, ...ofO]);
      t.equal(unreached.has(relay), unreached.size === 3);
    }
  }
});

t.test("a node's own word gives it no address or key of another, and no place in a command", async (t) => {
  const [a, b] = servers as [Node, Node];
  const withReport = (report: Parameters<typeof createTunnelNode>[2]) => createTunnelNode('0', 9, report);
  const plain = 'b 10.244.2.0/24 192.0.2.2/32';
  for (const address of ['192.0.2.1', '192.0.2.2', '10.244.2.7', '10.96.0.10', '127.0.0.1'])
    t.strictSame(describe(peersOf('a', [withReport({ address }), a, b])), [plain, '0 10.244.9.0/24'], address);
  const ignored = [
    withReport({ publicKey: keyFor('a') }),
    withReport({ publicKey: keyFor('b') }),
    withReport({ publicKey: `${keyFor('0')} remove` }),
    withReport({ address: '192.0.2.9 dev lo' }),
    withReport({ externalAddresses: ['example.com'] }),
    { ...withReport({}), spec: { podCIDRs: ['0.0.0.0/0'] } },
    { ...withReport({}), metadata: { name: '0', annotations: { [tunnelAnnotation]: '{' } } },
  ];
  for (const node of ignored) t.strictSame(describe(peersOf('a', [node, a, b])), [plain]);
});

t.test(
  'a machine sends through the tunnel once all have proved it, closes VXLAN once all send, and never goes back',
  async (t) => {
    const cases: [Phase, boolean, Record<string, TunnelStage | undefined>, Phase][] = [
      ['sends VXLAN', true, {}, 'tunnel only'],
      ['sends VXLAN', true, { server: 'proved', worker: undefined }, 'sends VXLAN'],
      ['sends VXLAN', true, { server: 'proved', worker: 'accepting' }, 'sends VXLAN'],
      ['sends VXLAN', false, { server: 'proved', worker: 'proved' }, 'sends VXLAN'],
      ['sends VXLAN', false, { server: 'unable', worker: 'sending' }, 'sends VXLAN'],
      ['sends VXLAN', true, { server: 'proved', worker: 'sending' }, 'accepts VXLAN'],
      ['sends VXLAN', false, { server: 'sending', worker: 'proved' }, 'accepts VXLAN'],
      ['sends VXLAN', false, { server: 'sending', worker: undefined }, 'tunnel only'],
      ['accepts VXLAN', false, { server: 'accepting', worker: 'sending' }, 'accepts VXLAN'],
      ['tunnel only', false, { server: 'accepting', worker: undefined }, 'tunnel only'],
    ];
    for (const [phase, isProved, stages, expected] of cases) {
      const nodes = Object.entries(stages).map(([name, stage], i) =>
        stage ? createTunnelNode(name, i, { stage, isServer: name === 'server' }) : createNode(name, []),
      );
      t.equal(nextPhase({ phase, isProved, nodes, nodeName: 'own' }), expected, JSON.stringify([phase, stages]));
    }
  },
);

const nowMs = 1_000_000;
const asConfigured = ({ publicKey, hosts: [host], allowedIps }: Peer): DevicePeer => ({
  publicKey,
  endpoint: `${host ?? '203.0.113.9'}:${host ? 10_244 : 5555}`,
  allowedIps,
  handshakeAtSeconds: nowMs / 1_000,
  keepaliveSeconds: 15,
});
const changesBetween = (earlier: readonly Peer[], wanted: readonly Peer[], present = earlier.map(asConfigured)) =>
  peerCorrections({ wanted, earlier, present, nowMs }).join(' ');

t.test('among 300 nodes, one that joins or goes changes one peer of every other', async (t) => {
  const workers = Array.from({ length: 297 }, (_, i) => createTunnelNode(`w${i}`, i + 4, i % 10 ? {} : behindNat));
  const before = [...servers, ...workers];
  for (const name of ['a', 'w0', 'w1']) {
    for (const newcomer of [createTunnelNode('new', 400), createTunnelNode('new', 400, behindNat)]) {
      const [without, withIt] = [peersOf(name, before), peersOf(name, [newcomer, ...before])];
      t.equal(changesBetween(without, without), '');
      t.equal(changesBetween(without, withIt).match(/peer /g)?.length, 1);
      t.equal(changesBetween(withIt, without).match(/peer /g)?.length, 1);
    }
  }
});

t.test('a peer keeps the endpoint from which it answers, also with a new key', async (t) => {
  const peerFor = (report: Parameters<typeof createTunnelNode>[2]) =>
    peersOf('a', [servers[0] as Node, createTunnelNode('w', 5, report)]);
  t.equal(
    changesBetween(peerFor(behindNat), peerFor({ ...behindNat, publicKey: keyFor('new') })),
    `peer ${keyFor('w')} remove peer ${keyFor('new')} endpoint 203.0.113.9:5555 allowed-ips 10.244.5.0/24 persistent-keepalive 15`,
  );
  const dialable = peerFor({});
  const roamed = dialable.map((peer) => ({ ...asConfigured(peer), endpoint: '192.0.2.99:10244' }));
  t.equal(changesBetween(dialable, dialable, roamed), '');
  const silent = roamed.map((peer) => ({ ...peer, handshakeAtSeconds: 1 }));
  t.match(changesBetween(dialable, dialable, silent), / remove peer \S+ endpoint 192\.0\.2\.5:10244 allowed-ips /);
  t.match(changesBetween(dialable, peerFor({ address: '192.0.2.6' })), ' endpoint 192.0.2.6:10244 ');
});
