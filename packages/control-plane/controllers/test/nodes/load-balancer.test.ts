/** Tests the service load balancer controller with the local and the node-port providers. */
import { type Service, addressSettings, configMaps, endpointSlices, events, nodes, services } from '@flotilla/api';
import { localCloud, nodePortsCloud } from '@flotilla/controllers';
import t, { type Test } from 'tap';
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

t.test(
  'the local load balancer provider gives each LoadBalancer Service a distinct IP, and removes the IP when the Service changes type',
  async (t) => {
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
  },
);

t.test(
  "a Service that changes its loadBalancerIP gets the new address only if it is in the provider's range",
  async (t) => {
    const cluster = await startCluster();
    await cluster.startControllers({ cloud: localCloud('127.12.0.0/16') });
    await create(cluster, 'web');
    for (const loadBalancerIP of ['127.12.3.4', '127.0.0.2']) {
      await cluster.run(500);
      const patch = { type: 'application/merge-patch+json', body: { spec: { loadBalancerIP } } } as const;
      await cluster.client.resource(services).patch({ namespace: 'default', name: 'web' }, patch);
      await cluster.run(500);
      t.same(await addresses(cluster), { web: '127.12.3.4' });
    }
    await cluster.close();
  },
);

t.test(
  'LoadBalancer Services can share 127.0.0.1, but not on a reserved port or a port that another Service uses',
  async (t) => {
    const cluster = await startCluster();
    t.teardown(() => cluster.close());
    await cluster.startControllers({ cloud: localCloud('127.12.0.0/16', ['6443/TCP']) });
    for (const [name, port] of Object.entries({ web: 80, other: 81, rival: 80, api: 6443 })) {
      await create(cluster, name, { loadBalancerIP: '127.0.0.1', ports: [{ port }] });
      await cluster.run(500);
    }
    t.same(await addresses(cluster), { web: '127.0.0.1', other: '127.0.0.1', rival: undefined, api: undefined });
  },
);

t.test('without a cloud provider, the controller assigns no address to a LoadBalancer Service', async (t) => {
  const cluster = await startCluster();
  await cluster.startControllers();
  await create(cluster, 'web');
  await cluster.run(1000);
  t.same(await addresses(cluster), { web: undefined });
  await cluster.close();
});

/**
 * Starts the load balancer controller with the node-port provider, as in a multi-machine cluster. The two nodes have
 * the addresses 192.0.2.1 and 192.0.2.2.
 */
async function startWithoutCloud(t: Test): Promise<Cluster> {
  const cluster = await startCluster({ nodes: 2 });
  t.teardown(() => cluster.close());
  const { client } = cluster;
  for (const number of [1, 2]) {
    const node = await client.resource(nodes).get({ name: `n${number}` });
    const status = { ...node.status, addresses: [{ type: 'InternalIP', address: `192.0.2.${number}` }] };
    await client.resource(nodes).updateStatus({ ...node, status });
  }
  await cluster.startControllers({ controllers: ['service-lb-controller'], cloud: nodePortsCloud(['6443/TCP']) });
  return cluster;
}

t.test(
  'with `loadBalancers: none`, the service controller removes the load balancer IPs that it assigned, but not those that another controller assigned',
  async (t) => {
    const cluster = await startWithoutCloud(t);
    const { client } = cluster;
    await create(cluster, 'web');
    await cluster.run(1000);
    const data = { loadBalancers: 'none' };
    await client.resource(configMaps).create({ apiVersion: 'v1', kind: 'ConfigMap', metadata: addressSettings, data });
    await cluster.run(1000);
    const foreign = [
      { ip: '192.0.2.240', ipMode: 'VIP' },
      { ip: '192.0.2.241', ipMode: 'Proxy', ports: [{ port: 82, protocol: 'TCP' }] },
      { ip: '192.0.2.1', ipMode: 'VIP', ports: [{ port: 83, protocol: 'TCP' }] },
    ];
    for (const [i, entry] of foreign.entries()) {
      await create(cluster, `other-${i}`, { ports: [{ port: 81 + i }] });
      await cluster.run(500);
      const service = await client.resource(services).get({ namespace: 'default', name: `other-${i}` });
      t.same(service.status?.loadBalancer?.ingress ?? [], [], 'a new Service is left pending');
      await client.resource(services).updateStatus({ ...service, status: { loadBalancer: { ingress: [entry] } } });
    }
    await cluster.run(11_000, 1000);
    t.hasStrict(await addresses(cluster), {
      web: undefined,
      'other-0': '192.0.2.240',
      'other-1': '192.0.2.241',
      'other-2': '192.0.2.1',
    });
    const reasons = (await client.resource(events).list()).items.map(({ reason = '' }) => reason);
    t.same(reasons.toSorted(), ['DeletedLoadBalancer', 'EnsuredLoadBalancer']);

    await client.resource(configMaps).delete(addressSettings);
    await cluster.run(1000);
    t.hasStrict(
      await addresses(cluster),
      { web: '192.0.2.1', 'other-0': '192.0.2.1' },
      'they can be switched on again',
    );
  },
);

t.test(
  "the node-port provider serves a LoadBalancer Service on the nodes' addresses, and reports port conflicts in Events",
  async (t) => {
    const cluster = await startWithoutCloud(t);
    const { client } = cluster;
    const ingressOf = async (name: string) =>
      (await client.resource(services).get({ namespace: 'default', name })).status?.loadBalancer?.ingress ?? [];
    await create(cluster, 'web');
    await cluster.run(500);
    await create(cluster, 'second');
    await create(cluster, 'api', { ports: [{ port: 6443 }] });
    await create(cluster, 'local', { ports: [{ port: 81 }], externalTrafficPolicy: 'Local' });
    await client.resource(endpointSlices).create({
      apiVersion: 'discovery.k8s.io/v1',
      kind: 'EndpointSlice',
      metadata: { namespace: 'default', name: 'local', labels: { 'kubernetes.io/service-name': 'local' } },
      addressType: 'IPv4',
      ports: [],
      endpoints: [{ addresses: ['10.244.1.2'], nodeName: 'n2' }],
    });
    await cluster.run(1000);
    const ports = [{ port: 80, protocol: 'TCP' }];
    t.same(
      await ingressOf('web'),
      ['192.0.2.1', '192.0.2.2'].map((ip) => ({ ip, ipMode: 'Proxy', ports })),
    );
    t.same(
      (await ingressOf('local')).map(({ ip }) => ip),
      ['192.0.2.2'],
    );
    t.same([await ingressOf('second'), await ingressOf('api')], [[], []]);
    const warnings = (await client.resource(events).list()).items.filter(({ type }) => type === 'Warning');
    t.same(warnings.map(({ message }) => message ?? '').sort(), [
      'port 6443/TCP of the nodes is used by Flotilla itself; choose another port',
      'port 80/TCP of the nodes is used by Service default/web; choose another port',
    ]);
    await client.resource(services).delete({ namespace: 'default', name: 'web' });
    await cluster.run(11_000, 1000);
    t.equal((await ingressOf('second')).length, 2, 'a port that is given up goes to the next Service');
  },
);

t.test(
  "the node-port load balancer provider prefers a virtual IP and the nodes' public IPs over internal node IPs as a Service's ingress IPs",
  async (t) => {
    /**
     * Returns the ingress IPs that the provider lists for the given nodes. Each node is described by its internal
     * address, followed by the public addresses that it reports.
     */
    const list = (described: readonly string[], virtual: string | undefined, spec: object) => {
      const all = described.map((text, i) => {
        const [address = '', reported = ''] = text.split(' ');
        const metadata = { name: `n${i}`, annotations: { 'flotilla.dev/public-addresses': reported } };
        return {
          apiVersion: 'v1',
          kind: 'Node',
          metadata,
          spec: {},
          status: { addresses: [{ type: 'InternalIP', address }] },
        } as const;
      });
      const service = {
        apiVersion: 'v1',
        kind: 'Service',
        metadata: { name: 'web' },
        spec: { ports: [{ port: 80 }], ...spec },
      } as const;
      const balancers = nodePortsCloud([], virtual).loadBalancers?.({ services: () => [], slicesOf: () => [] });
      return balancers
        ?.ensure(service, all, new AbortController().signal)
        .then((entries) => entries.map(({ ip }) => ip).join());
    };
    const [virtual, local] = ['10.0.0.100', { externalTrafficPolicy: 'Local' }];
    const cases = [
      [['10.0.0.1', '192.0.2.2'], undefined, {}, '10.0.0.1,192.0.2.2'],
      [['10.0.0.1 192.0.2.1', '10.0.0.2', '192.0.2.3'], undefined, {}, '192.0.2.1,192.0.2.3'],
      [['10.0.0.1 192.0.2.9', '10.0.0.2 192.0.2.9'], undefined, {}, '192.0.2.9'],
      [['10.0.0.1 127.0.0.1,web,::1,169.254.169.254'], undefined, {}, '10.0.0.1'],
      [['10.0.0.1 192.0.2.1'], undefined, { loadBalancerIP: '10.0.0.1' }, '10.0.0.1'],
      [['10.0.0.1 192.0.2.1', '192.0.2.2 192.0.2.2'], virtual, {}, '10.0.0.100,192.0.2.1'],
      [['10.0.0.1', '10.0.0.2'], virtual, local, '10.0.0.1,10.0.0.2'],
      [['10.0.0.1 192.0.2.1'], virtual, { loadBalancerIP: virtual }, virtual],
    ] as const;
    for (const [described, address, spec, expected] of cases) t.equal(await list(described, address, spec), expected);
  },
);

t.test(
  'a LoadBalancer Service that released a port cannot take it back from the Service that now uses it',
  async (t) => {
    const cluster = await startCluster();
    t.teardown(() => cluster.close());
    await cluster.startControllers({ cloud: localCloud('127.12.0.0/16', ['6443/TCP']) });
    const movePort = async (port: number): Promise<void> => {
      const patch = { type: 'application/merge-patch+json', body: { spec: { ports: [{ port }] } } } as const;
      await cluster.client.resource(services).patch({ namespace: 'default', name: 'older' }, patch);
      await cluster.run(500);
    };
    await create(cluster, 'older', { loadBalancerIP: '127.0.0.1', ports: [{ port: 80 }] });
    await cluster.run(500);
    // The provider rejects the new port 6443, because it is reserved. The old port 80 must still be removed from the
    // Service's status.
    await movePort(6443);
    await create(cluster, 'next', { loadBalancerIP: '127.0.0.1', ports: [{ port: 80 }] });
    await cluster.run(500);
    await movePort(80);
    t.same(await addresses(cluster), { older: undefined, next: '127.0.0.1' });
  },
);

t.test("a Service that asks for a cloud's internal load balancer gets no address but a loopback one", async (t) => {
  const aws = 'service.beta.kubernetes.io/aws-load-balancer-internal';
  const cases = {
    aws: [{ [aws]: 'true' }],
    gke: [{ 'networking.gke.io/load-balancer-type': 'Internal' }],
    everybody: [{ [aws]: 'true' }, ['0.0.0.0/0']],
    limited: [{ [aws]: 'true' }, ['10.0.0.0/8']],
    waived: [{ [aws]: 'true', 'flotilla.dev/ignore-annotations': aws }],
    public: [{ [aws]: 'false' }],
  } as const;
  for (const [range, pending] of [
    ['203.0.113.0/24', ['aws', 'everybody', 'gke']],
    ['127.12.0.0/16', []],
  ] as const) {
    const cluster = await startCluster();
    t.teardown(() => cluster.close());
    await cluster.startControllers({ cloud: localCloud(range) });
    for (const [name, [annotations, loadBalancerSourceRanges]] of Object.entries(cases)) {
      await create(cluster, name);
      await cluster.run(100);
      const body = { metadata: { annotations }, spec: { loadBalancerSourceRanges } };
      await cluster.client
        .resource(services)
        .patch({ namespace: 'default', name }, { type: 'application/merge-patch+json', body });
    }
    await cluster.run(1000);
    const unserved = Object.entries(await addresses(cluster)).flatMap(([name, ip]) => (ip === undefined ? name : []));
    t.strictSame(unserved.sort(), pending, range);
    const warnings = (await cluster.client.resource(events).list()).items.filter(({ type }) => type === 'Warning');
    t.strictSame(new Set(warnings.map(({ involvedObject }) => involvedObject.name)), new Set(pending));
  }
});
