import t from 'tap';
import type { Node } from '@flotilla/api';
import { planRoutes } from '@flotilla/network';

function routesTo([address, range]: readonly [string, string]) {
  const status = { addresses: [{ type: 'InternalIP', address }] };
  const node: Node = {
    apiVersion: 'v1',
    kind: 'Node',
    metadata: { name: 'other' },
    spec: { podCIDRs: [range] },
    status,
  };
  return planRoutes({
    nodes: [node],
    ownRanges: ['10.244.1.0/24'],
    clusterRanges: ['10.244.0.0/16'],
    directSubnets: ['192.0.2.11/24'],
  });
}

t.test('a neighbour is the router of its pods, and other nodes are behind the tunnel', (t) => {
  const range = '10.244.2.0/24';
  t.same(routesTo(['192.0.2.12', range]), [{ range, via: '192.0.2.12' }]);
  t.same(routesTo(['192.0.3.12', '10.244.2.9/24']), [{ range, via: '10.244.2.0', tunnelTo: '192.0.3.12' }]);
  t.end();
});

t.test("a Node gets no route for the machine's other traffic, for this node's pods, or to what is no address", (t) => {
  for (const range of ['0.0.0.0/1', '192.0.2.0/25', '10.244.1.128/25', '10.244.0.0/22']) {
    t.same(routesTo(['192.0.2.12', range]), [], range);
  }
  for (const address of ['127.0.0.1', '192.0.2.12\nlink delete eth0']) t.same(routesTo([address, '10.244.2.0/24']), []);
  t.end();
});
