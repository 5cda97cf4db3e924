/** Tests `planRoutes`, which plans the routes to other nodes' pod CIDRs, and its helper functions. */
import t from 'tap';
import type { Node } from '@flotilla/api';
import { isWithin, planRoutes, tunnelMacAddress } from '../../dist/machine/route-plan.js';
import { createNode } from '../support/nodes.ts';

function plan(node: Node) {
  return planRoutes({
    nodes: [node],
    ownRanges: ['10.244.1.0/24', 'fd00:244:1::/64'],
    clusterRanges: ['10.244.0.0/16', 'fd00:244::/32'],
    directSubnets: ['192.0.2.11/24', '2001:db8::11/64'],
  });
}

const routesTo = (addresses: readonly string[], ...ranges: readonly string[]) =>
  plan(createNode('other', addresses, ranges));
const [range, range6] = ['10.244.2.0/24', 'fd00:244:2::/64'];

t.test(
  'planRoutes uses a node on the same subnet as the next hop for its pods, and the tunnel for other nodes',
  async (t) => {
    t.strictSame(routesTo(['192.0.3.12', '192.0.2.12'], range), [{ range, via: '192.0.2.12' }]);
    t.strictSame(routesTo(['192.0.3.12'], '10.244.2.9/24'), [{ range, via: '10.244.2.0', tunnelTo: '192.0.3.12' }]);
  },
);

t.test('planRoutes chooses a next hop for each IP family, and tunnels both families over IPv4', async (t) => {
  t.strictSame(routesTo(['2001:db8::12', '192.0.2.12'], range, range6), [
    { range, via: '192.0.2.12' },
    { range: range6, via: '2001:db8::12' },
  ]);
  t.strictSame(routesTo(['2001:db8:1::12', '192.0.2.12'], range6), [
    { range: range6, via: 'fd00:244:2::', tunnelTo: '192.0.2.12' },
  ]);
  t.strictSame(routesTo(['2001:db8:1::12'], range6), []);
});

t.test(
  'planRoutes skips a Node whose pod CIDR is outside the cluster CIDR or overlaps the local pod CIDR, or whose address is loopback or malformed',
  async (t) => {
    for (const claimed of ['0.0.0.0/1', '192.0.2.0/25', '10.244.1.0/24', '10.244.1.128/25', '10.244.0.0/22', 'text'])
      t.strictSame(routesTo(['192.0.2.12'], claimed), [], claimed);
    for (const address of ['127.0.0.1', '192.0.2.12\nlink delete eth0']) t.strictSame(routesTo([address], range), []);
  },
);

t.test('planRoutes plans no route for a Node without a pod CIDR or an InternalIP', async (t) => {
  const node = createNode('other', ['192.0.2.12'], [range]);
  const { status: _, ...unreported } = node;
  const external = { ...node, status: { addresses: [{ type: 'ExternalIP', address: '192.0.2.12' }] } };
  t.strictSame([{ ...node, spec: {} }, unreported, external].flatMap(plan), []);
});

t.test("tunnelMacAddress embeds the node's IPv4 address in the MAC address", async (t) => {
  t.equal(tunnelMacAddress('10.0.255.7'), '02:f1:0a:00:ff:07');
});

t.test('isWithin is true only if an address or a whole CIDR lies inside a range of the same IP family', async (t) => {
  const inside = ['10.0.1.0', '10.0.1.255', '10.0.1.0/24', 'fd00::1'];
  const outside = ['10.0.0.255', '10.0.2.0', '10.0.0.0/23', '::a00:101', 'fd01::1', 'text'];
  const found = [...inside, ...outside].filter((text) => isWithin(text, ['broken', '10.0.1.0/24', 'fd00::/64']));
  t.strictSame(found, inside);
});
