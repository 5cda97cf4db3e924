/**
 * Tests the text of the nftables rules that depend on the node's configuration. `machine-network.integration.test.ts` loads the
 * rules into the kernel.
 */
import t from 'tap';
import { type LinkMaker, arpRules, linkRules } from '../../dist/machine/link-rules.js';
import { nodeRules } from '../../dist/machine/node-rules.js';

const ipv4 = {
  nodeAddress: '192.0.2.11',
  ownRanges: ['10.244.1.0/24'],
  clusterRanges: ['10.244.0.0/16', '10.8.0.0/16'],
};
const dualStack = {
  ...ipv4,
  ownRanges: [...ipv4.ownRanges, 'fd00:244:1::/64'],
  clusterRanges: [...ipv4.clusterRanges, 'fd00:244::/32'],
};
const [pods4, pods6] = ['{ 10.244.0.0/16, 10.8.0.0/16 }', '{ fd00:244::/32 }'];

/** Returns the rules of one chain, without the line that declares its hook. */
function readChain(table: string, name: string): readonly string[] {
  const [, body = ''] = new RegExp(`^chain ${name} \\{\\n(.*?)\\n\\}$`, 'ms').exec(table) ?? [];
  return body.split('\n').flatMap((line) => (line.includes(' hook ') ? [] : line.trim() || []));
}

t.test(
  "the nftables rules for pod interfaces match the name prefix that the runtime or CNI plugin uses, and never match the node's uplink",
  async (t) => {
    const cases: readonly (readonly [LinkMaker, string])[] = [
      ['sandbox', 'iifname "pod*" iifname != "podman*" iifname != "eth0"'],
      ['ptp', 'iifname "veth*" iifname != "eth0"'],
      ['plugins', 'iifname "veth*" iifname != "eth0"'],
    ];
    for (const [linkMaker, fromPod] of cases) {
      const input = { ...ipv4, linkMaker, uplink: 'eth0' };
      t.strictSame(readChain(linkRules(input), 'arriving'), [`${fromPod} goto check-addresses`]);
      t.strictSame(readChain(linkRules(input), 'tracked'), [
        `meta l4proto { icmp, icmpv6 } ${fromPod} goto check-icmp`,
      ]);
      t.strictSame(readChain(arpRules(input), 'arriving'), [`${fromPod} goto check-arp`]);
      t.match(
        readChain(arpRules(input), 'leaving')[0],
        `${fromPod.replaceAll('iif', 'oif')} arp operation request update`,
      );
    }
  },
);

t.test(
  "linkRules drops a pod's packets to the VXLAN and DHCP ports unless the destination is another pod, in both IP families",
  async (t) => {
    const rules = linkRules({ ...dualStack, linkMaker: 'sandbox', uplink: 'eth0' });
    const throughService = 'udp dport 4789 ct status dnat drop';
    t.strictSame(readChain(rules, 'passing'), ['udp dport { 4789, 68, 546 } goto check-target']);
    t.strictSame(readChain(rules, 'check-target'), [
      `ip daddr ${pods4} accept`,
      `ip6 daddr ${pods6} accept`,
      `ip saddr ${pods4} drop`,
      `ip6 saddr ${pods6} drop`,
      throughService,
    ]);
    t.strictSame(readChain(rules, 'check-path-mtu').slice(2), [
      `ct state related ip daddr ${pods4} accept`,
      `ct state related ip6 daddr ${pods6} accept`,
      'drop',
    ]);
    t.strictSame(readChain(linkRules({ ...ipv4, linkMaker: 'sandbox', uplink: 'eth0' }), 'check-sender'), [
      `ip saddr ${pods4} drop`,
      `ip daddr ${pods4} drop`,
      throughService,
    ]);
  },
);

t.test(
  'nodeRules masquerades traffic that leaves the pod network, in both IP families, and remaps source ports that the node itself uses',
  async (t) => {
    const rules = nodeRules({ ...dualStack, peers: [], privatePorts: [53, 4789] });
    t.strictSame(readChain(rules, 'leaving'), [
      `ip saddr 10.244.1.0/24 ip daddr != ${pods4} fib daddr type unicast goto egress`,
      `oifname "flotilla-vxlan" ip saddr != ${pods4} masquerade`,
      `ip6 saddr fd00:244:1::/64 ip6 daddr != ${pods6} fib daddr type unicast goto egress`,
      `oifname "flotilla-vxlan" ip6 saddr != ${pods6} masquerade`,
    ]);
    t.equal(readChain(rules, 'egress')[0], 'udp sport { 4789, 10244, 53 } masquerade to :32768-65535');
  },
);

t.test(
  "nodeRules accepts VXLAN traffic only from nodes, and lets only nodes and pods reach cluster-internal ports such as the kubelet's",
  async (t) => {
    const rules = nodeRules({
      ...dualStack,
      peers: ['192.0.2.12', '192.0.2.10', '192.0.2.12'],
      privatePorts: [53, 10_250],
    });
    t.match(
      rules,
      'elements = { 192.0.2.10, 192.0.2.11, 192.0.2.12 }',
      'the order of the Nodes does not change the table',
    );
    const tunneled = 'udp dport 4789 @th,96,24 244';
    const strangers = 'ip saddr != @nodes ip saddr != 10.244.0.0/16 ip saddr != 10.8.0.0/16';
    t.strictSame(readChain(rules, 'ending'), [
      `${tunneled} ip saddr != @nodes drop`,
      `${tunneled} ip daddr != 192.0.2.11 drop`,
      `${tunneled} meta nfproto ipv6 drop`,
      `meta l4proto { tcp, udp } th dport 53 ct direction original ${strangers} drop`,
      `meta l4proto { tcp, udp } th dport 10250 ct direction original ${strangers} drop`,
    ]);
  },
);
