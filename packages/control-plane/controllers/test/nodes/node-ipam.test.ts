/** Tests the allocation of pod CIDRs to nodes, and the validation of `--cluster-cidr`. */
import { events, nodes } from '@flotilla/api';
import { parseClusterCidrs } from '@flotilla/controllers';
import t from 'tap';
import { startCluster } from '../support/cluster.ts';

const ofNodes = { ipv4: 24, ipv6: 64 };

t.test('node IPAM gives each node a unique pod CIDR per IP family, including after a leader change', async (t) => {
  const cluster = await startCluster({ nodes: 2 });
  t.teardown(() => cluster.close());
  const { client, run } = cluster;
  const resource = client.resource(nodes);
  const add = (name: string, podCIDRs?: string[]) =>
    resource.create({ apiVersion: 'v1', kind: 'Node', metadata: { name }, spec: { ...(podCIDRs && { podCIDRs }) } });
  const ranges = async () =>
    Object.fromEntries((await resource.list()).items.map(({ metadata, spec }) => [metadata.name, spec.podCIDRs]));
  await add('own', ['10.244.1.0/24', 'fd00:10:244:1::/64']);
  const clusterCidrs = parseClusterCidrs(['10.244.0.0/22', 'fd00:10:244::/62'], ofNodes);
  const first = await cluster.startControllers({ clusterCidrs });
  await run(2_000);
  t.strictSame(await ranges(), {
    n1: ['10.244.0.0/24', 'fd00:10:244::/64'],
    n2: ['10.244.2.0/24', 'fd00:10:244:2::/64'],
    own: ['10.244.1.0/24', 'fd00:10:244:1::/64'],
  });

  // A new leader must respect the CIDRs that the first leader allocated.
  await first.close();
  await cluster.startControllers({ clusterCidrs });
  await add('n4');
  await add('n5');
  await run(20_000);
  const { n4, n5 } = await ranges();
  t.strictSame([n4, n5], [['10.244.3.0/24', 'fd00:10:244:3::/64'], undefined]);
  const { items } = await client.resource(events).list();
  t.ok(items.some(({ reason }) => reason === 'CIDRNotAvailable'));
  await resource.delete({ name: 'own' });
  await run(40_000);
  t.strictSame((await ranges())['n5'], ['10.244.1.0/24', 'fd00:10:244:1::/64']);
});

t.test(
  'parseClusterCidrs rejects a malformed CIDR, two CIDRs of one family, and a node mask size that does not fit',
  (t) => {
    const rejection = (...cidrs: string[]) => {
      try {
        parseClusterCidrs(cidrs, ofNodes);
        return '';
      } catch (error) {
        return String(error);
      }
    };
    t.match(rejection('10.244.0.0'), '"10.244.0.0" is not a CIDR');
    t.match(rejection('10.244.0.0/16', '10.245.0.0/16'), 'second IPv4 CIDR');
    t.match(rejection('10.244.0.0/25'), '--node-cidr-mask-size-ipv4 must be from 25 to 32 for 10.244.0.0/25, not 24');
    t.match(rejection('fd00::/40'), '--node-cidr-mask-size-ipv6 must be from 40 to 56');
    t.end();
  },
);
