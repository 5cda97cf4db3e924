/**
 * Tests the controllers that use a cloud provider, with fake providers whose instances and load balancers the tests can
 * inspect and change.
 */
import { type Node, nodes, services } from '@flotilla/api';
import { keyOf } from '@flotilla/api-client';
import { type Instances, type LoadBalancers, localCloud } from '@flotilla/controllers';
import t from 'tap';
import { type Cluster, startCluster } from '../support/cluster.ts';

const waiting = { taints: [{ key: 'node.cloudprovider.kubernetes.io/uninitialized', effect: 'NoSchedule' }] };
const nodeOf = ({ client }: Cluster, name: string): Promise<Node> => client.resource(nodes).get({ name });
const addNode = ({ client }: Cluster, name: string, spec: Node['spec']): Promise<Node> =>
  client.resource(nodes).create({ apiVersion: 'v1', kind: 'Node', metadata: { name }, spec });
const cloudTaints = ({ spec }: Node): readonly string[] =>
  (spec.taints ?? []).map(({ key }) => key).filter((key) => key.includes('cloudprovider'));

t.test('the local cloud provider initializes only nodes that have the uninitialized taint', async (t) => {
  const cluster = await startCluster();
  await cluster.startControllers({ cloud: localCloud('127.12.0.0/16') });
  await addNode(cluster, 'new', waiting);
  await cluster.run(1000);
  const node = await nodeOf(cluster, 'new');
  t.match(node.spec.providerID, /^local:\/\/.+\/new$/u);
  t.same(cloudTaints(node), []);
  t.equal((await nodeOf(cluster, 'n1')).spec.providerID, undefined);
  await cluster.close();
});

t.test(
  'a not-ready node is tainted while its cloud instance is shut down, and is deleted once the instance no longer exists',
  async (t) => {
    let state: Awaited<ReturnType<Instances['stateOf']>> | undefined = 'shutDown';
    const instances: Instances = {
      describe: () => Promise.resolve({ providerId: 'test://1', zone: 'a' }),
      stateOf: () => (state ? Promise.resolve(state) : Promise.reject(new Error('no answer'))),
    };
    const cluster = await startCluster();
    await cluster.startControllers({ cloud: { instances } });
    await addNode(cluster, 'rented', waiting);
    await addNode(cluster, 'own', {});
    await cluster.run(1000);
    t.same(cloudTaints(await nodeOf(cluster, 'rented')), ['node.cloudprovider.kubernetes.io/shutdown']);
    state = 'running';
    await cluster.run(6000);
    t.same(cloudTaints(await nodeOf(cluster, 'rented')), []);
    state = undefined;
    await cluster.run(6000);
    t.match((await nodeOf(cluster, 'rented')).metadata.labels, { 'topology.kubernetes.io/zone': 'a' });
    state = 'gone';
    await cluster.run(20_000, 1000);
    const { items } = await cluster.client.resource(nodes).list();
    t.same(items.map(keyOf), ['n1', 'n2', 'own']);
    await cluster.close();
  },
);

t.test(
  "the service controller keeps a cloud load balancer's backend nodes up to date, and removes load balancers whose Service no longer exists",
  async (t) => {
    const backends = new Map<string, readonly string[]>([['default/deleted', []]]);
    const balancers: LoadBalancers = {
      list: async () => [...backends.keys()],
      async ensure(service, members) {
        backends.set(keyOf(service), members.map(keyOf).toSorted());
        return [{ hostname: 'web.example.com' }];
      },
      remove: async (key) => void backends.delete(key),
    };
    const cluster = await startCluster();
    await cluster.startControllers({ cloud: { loadBalancers: () => balancers } });
    const resource = cluster.client.resource(services);
    const metadata = { namespace: 'default', name: 'web' };
    await resource.create({
      apiVersion: 'v1',
      kind: 'Service',
      metadata,
      spec: { type: 'LoadBalancer', ports: [{ port: 80 }] },
    });
    await cluster.run(1000);
    t.same((await resource.get(metadata)).status?.loadBalancer?.ingress, [{ hostname: 'web.example.com' }]);
    t.same([...backends], [['default/web', ['n1', 'n2']]]);
    const body = { metadata: { labels: { 'node.kubernetes.io/exclude-from-external-load-balancers': '' } } };
    await cluster.client.resource(nodes).patch({ name: 'n1' }, { type: 'application/merge-patch+json', body });
    await cluster.run(1000);
    t.same(backends.get('default/web'), ['n2']);
    await resource.delete(metadata);
    await cluster.run(1000);
    t.equal(backends.size, 0);
    await cluster.close();
  },
);
