import { type Service, services } from '@flotilla/api';
import { localCloud } from '@flotilla/controllers';
import t from 'tap';
import { type Cluster, startCluster } from '../support/cluster.ts';

async function create(cluster: Cluster, name: string, spec: Partial<Service['spec']> = {}): Promise<void> {
  await cluster.client.resource(services).create({
    apiVersion: 'v1',
    kind: 'Service',
    metadata: { name, namespace: 'default' },
    spec: { type: 'LoadBalancer', ports: [{ port: 80 }], ...spec },
  });
}

async function addresses(cluster: Cluster): Promise<Readonly<Record<string, string | undefined>>> {
  const { items } = await cluster.client.resource(services).list();
  return Object.fromEntries(
    items.map(({ metadata, status }) => [metadata.name, status?.loadBalancer?.ingress?.[0]?.ip]),
  );
}

t.test('each load balancer gets an address of its own, and keeps it as long as it is one', async (t) => {
  const cluster = await startCluster();
  await cluster.startControllers({ cloud: localCloud('127.12.0.0/30') });
  await create(cluster, 'plain', { type: 'ClusterIP' });
  await create(cluster, 'foreign', { loadBalancerClass: 'example.com/other' });
  await create(cluster, 'asking', { loadBalancerIP: '127.12.0.2' });
  await cluster.run(500);
  await create(cluster, 'first');
  await create(cluster, 'too-late');
  await cluster.run(1000);
  const given = {
    plain: undefined,
    foreign: undefined,
    asking: '127.12.0.2',
    first: '127.12.0.1',
    'too-late': undefined,
  };
  t.same(await addresses(cluster), given);
  const first = await cluster.client.resource(services).get({ namespace: 'default', name: 'first' });
  await cluster.client.resource(services).update({ ...first, spec: { ...first.spec, type: 'ClusterIP' } });
  await cluster.run(1000);
  t.equal((await addresses(cluster))['first'], undefined);
  await cluster.close();
});

t.test('a service that asks for another address gets it, if the address is in the range', async (t) => {
  const cluster = await startCluster();
  await cluster.startControllers({ cloud: localCloud('127.12.0.0/16') });
  await create(cluster, 'web');
  for (const loadBalancerIP of ['127.12.3.4', '127.0.0.1']) {
    await cluster.run(500);
    const patch = { type: 'application/merge-patch+json', body: { spec: { loadBalancerIP } } } as const;
    await cluster.client.resource(services).patch({ namespace: 'default', name: 'web' }, patch);
    await cluster.run(500);
    t.same(await addresses(cluster), { web: '127.12.3.4' });
  }
  await cluster.close();
});

t.test('without a range load balancers are left to others', async (t) => {
  const cluster = await startCluster();
  await cluster.startControllers();
  await create(cluster, 'web');
  await cluster.run(1000);
  t.same(await addresses(cluster), { web: undefined });
  await cluster.close();
});
