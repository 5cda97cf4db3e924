/**
 * Tests several small controllers: EndpointSlice mirroring, ServiceCIDRs, ephemeral volume claims, node TTLs and the
 * legacy token cleaner.
 */
import {
  type Endpoints,
  type PersistentVolumeClaim,
  type Pod,
  type Service,
  configMaps,
  endpointSlices,
  endpoints,
  ipAddresses,
  isControlledBy,
  nodes,
  persistentVolumeClaims,
  pods,
  secrets,
  serviceAccounts,
  serviceCidrs,
  services,
} from '@flotilla/api';
import t, { type Test } from 'tap';
import { type Cluster, clusterWith } from './support/cluster.ts';
import { readEvents } from './support/events.ts';

const outside = { namespace: 'default', name: 'outside' };
const merge = (body: object) => ({ type: 'application/merge-patch+json', body }) as const;

async function startMirroring(t: Test): Promise<Cluster> {
  const cluster = await clusterWith(t, ['endpointslice-mirroring-controller']);
  const ports = [{ port: 80 }];
  const service: Service = { apiVersion: 'v1', kind: 'Service', metadata: outside, spec: { ports } };
  await cluster.client.resource(services).create(service);
  const subset = { addresses: [{ ip: '10.0.0.1' }, { ip: 'fd00::1' }], notReadyAddresses: [{ ip: '10.0.0.2' }], ports };
  const written: Endpoints = { apiVersion: 'v1', kind: 'Endpoints', metadata: outside, subsets: [subset] };
  await cluster.client.resource(endpoints).create(written);
  return cluster;
}

/**
 * Advances the clock so that the controller can run, and returns each mirrored endpoint as
 * `family address port readiness`.
 */
async function mirrored({ client, clock }: Cluster): Promise<readonly string[]> {
  await clock.advance(1000);
  const { items } = await client.resource(endpointSlices).list({ labelSelector: 'kubernetes.io/service-name=outside' });
  return items
    .flatMap(({ addressType, endpoints: all, ports }) =>
      all.map(({ addresses, conditions }) => `${addressType} ${addresses[0]} ${ports?.[0]?.port} ${conditions?.ready}`),
    )
    .sort();
}

t.test(
  'user-written Endpoints are mirrored to one EndpointSlice per IP family, and the slices are kept in sync',
  async (t) => {
    const cluster = await startMirroring(t);
    const wanted = ['IPv4 10.0.0.1 80 true', 'IPv4 10.0.0.2 80 false', 'IPv6 fd00::1 80 true'];
    t.same(await mirrored(cluster), wanted);
    const slices = cluster.client.resource(endpointSlices);
    for (const { metadata } of (await slices.list()).items) await slices.delete(metadata);
    t.same(await mirrored(cluster), wanted);
    const subsets = [{ addresses: [{ ip: '10.0.0.3' }], ports: [{ port: 81 }] }];
    await cluster.client.resource(endpoints).patch(outside, merge({ subsets }));
    t.same(await mirrored(cluster), ['IPv4 10.0.0.3 81 true']);
  },
);

const ends: Readonly<Record<string, (cluster: Cluster) => Promise<unknown>>> = {
  'the Service gets a selector': ({ client }) =>
    client.resource(services).patch(outside, merge({ spec: { selector: { app: 'web' } } })),
  'the Service is deleted': ({ client }) => client.resource(services).delete(outside),
  'the Endpoints are deleted': ({ client }) => client.resource(endpoints).delete(outside),
  'the Endpoints get the skip-mirror label': ({ client }) =>
    client
      .resource(endpoints)
      .patch(outside, merge({ metadata: { labels: { 'endpointslice.kubernetes.io/skip-mirror': 'true' } } })),
};
for (const [when, act] of Object.entries(ends)) {
  t.test(`mirrored EndpointSlices are deleted when ${when}`, async (t) => {
    const cluster = await startMirroring(t);
    t.equal((await mirrored(cluster)).length, 3);
    await act(cluster);
    t.same(await mirrored(cluster), []);
  });
}

t.test(
  "a mirrored EndpointSlice gets the annotations of its Endpoints, except kubectl's last-applied-configuration",
  async (t) => {
    const { client, clock } = await startMirroring(t);
    const annotations = { note: 'a', 'kubectl.kubernetes.io/last-applied-configuration': '{}' };
    await client.resource(endpoints).patch(outside, merge({ metadata: { annotations } }));
    await clock.advance(1000);
    const [slice] = (await client.resource(endpointSlices).list()).items;
    t.same([slice?.metadata.generateName, slice?.metadata.annotations], ['outside-', { note: 'a' }]);
  },
);

t.test(
  'user-written Endpoints are kept while their Service does not exist yet, and are deleted when the Service is deleted',
  async (t) => {
    const { client, clock } = await clusterWith(t, ['endpoints-controller']);
    const count = async (): Promise<number> => {
      await clock.advance(1000);
      return (await client.resource(endpoints).list()).items.length;
    };
    await client.resource(endpoints).create({ apiVersion: 'v1', kind: 'Endpoints', metadata: outside });
    t.equal(await count(), 1);
    const service: Service = { apiVersion: 'v1', kind: 'Service', metadata: outside, spec: { ports: [{ port: 80 }] } };
    await client.resource(services).create(service);
    t.equal(await count(), 1);
    await client.resource(services).delete(outside);
    t.equal(await count(), 0);
  },
);

t.test(
  'a new ServiceCIDR is marked Ready, and a deleted ServiceCIDR is kept until no IPAddress in its range remains',
  async (t) => {
    const { client, clock } = await clusterWith(t, ['service-cidr-controller']);
    const readiness = async (): Promise<readonly unknown[]> => {
      await clock.advance(11_000);
      return (await client.resource(serviceCidrs).list()).items.map(({ status }) => status?.conditions?.[0]?.status);
    };
    const apiVersion = 'networking.k8s.io/v1';
    const range = { name: 'extra' };
    const address = { name: '10.7.0.5', labels: { 'ipaddress.kubernetes.io/managed-by': 'ipallocator.k8s.io' } };
    const parentRef = { resource: 'services', ...outside };
    await client
      .resource(serviceCidrs)
      .create({ apiVersion, kind: 'ServiceCIDR', metadata: range, spec: { cidrs: ['10.7.0.0/24'] } });
    await client
      .resource(ipAddresses)
      .create({ apiVersion, kind: 'IPAddress', metadata: address, spec: { parentRef } });
    t.same(await readiness(), ['True']);
    await client.resource(serviceCidrs).delete(range);
    t.same(await readiness(), ['False']);
    await client.resource(ipAddresses).delete(address);
    t.same(await readiness(), []);
  },
);

const scratch = { namespace: 'default', name: 'web-scratch' };
const spec = { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '1Gi' } } };
const volumeClaimTemplate = { metadata: { name: '', labels: { use: 'scratch' } }, spec };
const web: Pod = {
  apiVersion: 'v1',
  kind: 'Pod',
  metadata: { namespace: 'default', name: 'web' },
  spec: { containers: [{ name: 'a', image: 'a' }], volumes: [{ name: 'scratch', ephemeral: { volumeClaimTemplate } }] },
};

t.test("an ephemeral volume's PVC is recreated if it is deleted, and is garbage-collected with its pod", async (t) => {
  const { client, clock } = await clusterWith(t, ['ephemeral-volume-controller', 'garbage-collector-controller']);
  const claims = client.resource(persistentVolumeClaims);
  const pod = await client.resource(pods).create(web);
  await clock.advance(1000);
  await claims.delete(scratch);
  await clock.advance(1000);
  const claim = await claims.get(scratch);
  t.match(claim, { metadata: { labels: { use: 'scratch' } }, spec });
  t.ok(isControlledBy(claim, pod));
  await client.resource(pods).delete(web.metadata);
  await clock.advance(1000);
  t.same((await claims.list()).items, []);
});

t.test(
  'the ephemeral volume controller does not use a PVC that the pod does not own, and records a FailedBinding Event',
  async (t) => {
    const cluster = await clusterWith(t, ['ephemeral-volume-controller']);
    const { client, clock } = cluster;
    const claims = client.resource(persistentVolumeClaims);
    const foreign: PersistentVolumeClaim = { apiVersion: 'v1', kind: 'PersistentVolumeClaim', metadata: scratch, spec };
    await claims.create(foreign);
    await clock.advance(100);
    const pod = await client.resource(pods).create(web);
    await clock.advance(1000);
    t.notOk(isControlledBy(await claims.get(scratch), pod));
    t.same(await readEvents(cluster, 'FailedBinding'), [
      'Pod web: ephemeral volume scratch: PVC default/web-scratch was not created for pod default/web (pod is not owner)',
    ]);
    await claims.delete(scratch);
    await clock.advance(60_000);
    t.ok(isControlledBy(await claims.get(scratch), pod));
  },
);

t.test('the node TTL annotation follows the number of nodes, with hysteresis so that it does not flap', async (t) => {
  const { client, clock } = await clusterWith(t, ['ttl'], { nodes: 100 });
  const resource = client.resource(nodes);
  const ttls = async (): Promise<readonly unknown[]> => {
    await clock.advance(1000);
    const { items } = await resource.list();
    return [...new Set(items.map(({ metadata }) => metadata.annotations?.['node.alpha.kubernetes.io/ttl']))];
  };
  t.strictSame(await ttls(), ['0']);
  await resource.create({ apiVersion: 'v1', kind: 'Node', metadata: { name: 'n101' }, spec: {} });
  t.strictSame(await ttls(), ['15']);
  for (let i = 101; i > 90; i--) await resource.delete({ name: `n${i}` });
  t.strictSame(await ttls(), ['15']);
  await resource.delete({ name: 'n90' });
  t.strictSame(await ttls(), ['0']);
});

const dayMs = 86_400_000;
const v1 = { apiVersion: 'v1' };
const at = (name: string) => ({ namespace: 'default', name });

/**
 * Starts the legacy token cleaner with four token Secrets: `by-hand`, `mounted`, `unused` and `used`. The clock starts
 * on January 1, 2026.
 */
async function startWithTokens(t: Test): Promise<Cluster> {
  const cluster = await clusterWith(t, ['legacy-serviceaccount-token-cleaner-controller']);
  const { client } = cluster;
  const listed = ['mounted', 'unused', 'used'].map((name) => ({ name }));
  await client
    .resource(serviceAccounts)
    .create({ ...v1, kind: 'ServiceAccount', metadata: at('robot'), secrets: listed });
  const annotations = { 'kubernetes.io/service-account.name': 'robot' };
  for (const { name } of [{ name: 'by-hand' }, ...listed]) {
    const labels = name === 'used' ? { 'kubernetes.io/legacy-token-last-used': '2026-12-01' } : {};
    const metadata = { ...at(name), annotations, labels };
    await client
      .resource(secrets)
      .create({ ...v1, kind: 'Secret', type: 'kubernetes.io/service-account-token', metadata });
  }
  const spec = {
    containers: [{ name: 'a', image: 'a' }],
    volumes: [{ name: 'token', secret: { secretName: 'mounted' } }],
  };
  await client.resource(pods).create({ ...v1, kind: 'Pod', metadata: at('web'), spec });
  return cluster;
}

async function tokensAfter({ client, clock }: Cluster, days: number): Promise<readonly string[]> {
  await clock.advance(days * dayMs);
  const { items } = await client.resource(secrets).list();
  return items
    .map(({ metadata: { name, labels } }) =>
      labels?.['kubernetes.io/legacy-token-invalid-since'] ? `${name} invalid` : name,
    )
    .sort();
}

t.test(
  'an auto-generated legacy ServiceAccount token is marked invalid after a year without use, and is deleted a year later',
  async (t) => {
    const cluster = await startWithTokens(t);
    const metadata = { namespace: 'kube-system', name: 'kube-apiserver-legacy-service-account-token-tracking' };
    await cluster.client
      .resource(configMaps)
      .create({ ...v1, kind: 'ConfigMap', metadata, data: { since: '2026-01-01' } });
    t.same(await tokensAfter(cluster, 364), ['by-hand', 'mounted', 'unused', 'used']);
    t.same(await tokensAfter(cluster, 4), ['by-hand', 'mounted', 'unused invalid', 'used']);
    t.same(await tokensAfter(cluster, 367), ['by-hand', 'mounted', 'used invalid']);
  },
);

t.test('the legacy token cleaner changes nothing if the API server does not track token use', async (t) => {
  t.same(await tokensAfter(await startWithTokens(t), 370), ['by-hand', 'mounted', 'unused', 'used']);
});
