/** Tests what `flotilla status` says about pod traffic that is not encrypted. */
import type { Node } from '@flotilla/api';
import { createNode, createTunnelNode } from '@flotilla/network/test/support/nodes';
import t from 'tap';
import { natProblems } from '../../dist/set-up/nat.js';
import { tunnelFindings } from '../../dist/status/tunnel-findings.js';

const running = (node: Node, kubeletVersion = 'v1.37.0+flotilla'): Node =>
  ({ ...node, status: { nodeInfo: { kubeletVersion }, conditions: [{ type: 'Ready', status: 'True' }] } }) as Node;
const server = (stage: 'accepting' | 'proved' | 'sending') =>
  running(createTunnelNode('a', 1, { isServer: true, stage, unreached: ['w'] }));
const worker = (report: Parameters<typeof createTunnelNode>[2]) => running(createTunnelNode('w', 2, report));
const unable = worker({ stage: 'unable', publicKey: undefined, problem: 'install wireguard-go' });

t.test('status names the node that keeps the traffic in clear, and the cause', async (t) => {
  const cases = [
    [[running(createNode('a', [])), running(createNode('w', []))], /^$/],
    [[server('sending'), worker({})], /^$/],
    [
      [server('accepting'), running(createNode('w', []))],
      /^traffic-unencrypted node\/w .* offers no WireGuard tunnel: upgrade.*$/,
    ],
    [
      [server('accepting'), running(createNode('w', []), 'v1.37.0')],
      /^traffic-unencrypted node\/w .* Flotilla's kubelet.*$/,
    ],
    [[server('accepting'), unable], /^traffic-unencrypted node\/w .*: install wireguard-go: .*trustedNetwork: true.*$/],
    [
      [server('accepting'), worker({ stage: 'proved' })],
      /^traffic-unencrypted node\/a .* reach w .*: open UDP port 10244.*$/,
    ],
    [
      [server('proved'), createTunnelNode('w', 2, { stage: 'accepting' })],
      /^traffic-unencrypted node\/w .*: start Flotilla.*$/,
    ],
    [[server('sending'), worker({ stage: 'proved' })], /^traffic-unencrypted node\/w w has not switched.*$/],
    [[server('sending'), unable], /^pod-network-blocked node\/w .* cut off.* install wireguard-go.*$/],
  ] as const;
  for (const [nodes, expected] of cases) {
    const lines = tunnelFindings(nodes).map(
      ({ code, subject, cause, remedy }) => `${code} ${subject} ${cause}: ${remedy}`,
    );
    t.match(lines.join('\n'), expected);
  }
});

t.test('a worker behind NAT can join only a cluster that has switched to WireGuard', async (t) => {
  const record = { isBehindNat: true, ignoresCni: true };
  t.strictSame(natProblems(record, [server('sending')]), []);
  t.strictSame(natProblems({ ...record, isBehindNat: false }, [server('proved')]), []);
  t.match(natProblems(record, [server('proved')]), [/needs WireGuard/]);
  t.match(natProblems({ ...record, ignoresCni: false }, [server('sending')]), [/leave out --cni-plugins/]);
});
