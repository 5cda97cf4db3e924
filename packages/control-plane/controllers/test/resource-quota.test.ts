/** Tests how the ResourceQuota controller computes a quota's usage. */
import {
  type Pod,
  type ResourceQuota,
  configMaps,
  deviceClasses,
  events,
  persistentVolumeClaims,
  persistentVolumes,
  pods,
  resourceQuotas,
} from '@flotilla/api';
import t from 'tap';
import { clusterWith, startCluster } from './support/cluster.ts';
import { createClaim } from './support/devices.ts';

const at = { namespace: 'default', name: 'q' };

t.test(
  "a ResourceQuota's usage is computed when it is created, and updated when counted objects are created or deleted",
  async (t) => {
    const cluster = await startCluster();
    t.teardown(() => cluster.close());
    const { client } = cluster;
    const pod = (name: string): Pod => {
      const containers = [{ name: 'main', image: 'none', resources: { requests: { cpu: '500m' } } }];
      return { apiVersion: 'v1', kind: 'Pod', metadata: { name, namespace: 'default' }, spec: { containers } };
    };
    const used = async () => (await client.resource(resourceQuotas).get(at)).status?.used;
    await cluster.startControllers();
    await client.resource(pods).create(pod('a'));
    const hard = { pods: '4', cpu: '2', 'count/configmaps': '3', 'count/widgets.example.com': '1' };
    const quota: ResourceQuota = { apiVersion: 'v1', kind: 'ResourceQuota', metadata: at, spec: { hard } };
    await client.resource(resourceQuotas).create(quota);
    await cluster.run(3_000);
    t.strictSame((await client.resource(resourceQuotas).get(at)).status, {
      hard,
      used: { pods: '1', cpu: '500m', 'count/configmaps': '0' },
    });
    await client.resource(pods).create(pod('b'));
    await client
      .resource(configMaps)
      .create({ apiVersion: 'v1', kind: 'ConfigMap', metadata: { name: 'c', namespace: 'default' } });
    await cluster.run(3_000);
    t.strictSame(await used(), { pods: '2', cpu: '1', 'count/configmaps': '1' });
    await client.resource(pods).delete({ namespace: 'default', name: 'a' }, { gracePeriodSeconds: 0 });
    await cluster.run(3_000);
    t.strictSame(await used(), { pods: '1', cpu: '500m', 'count/configmaps': '1' });
  },
);

t.test(
  'a ResourceQuota with count/events counts Events, and drops a removed Event from its usage within a minute',
  async (t) => {
    const cluster = await startCluster();
    t.teardown(() => cluster.close());
    const { client } = cluster;
    const used = async () => (await client.resource(resourceQuotas).get(at)).status?.used;
    await cluster.startControllers();
    const metadata = { namespace: 'default', name: 'noise' };
    await client.resource(events).create({ apiVersion: 'v1', kind: 'Event', metadata, involvedObject: metadata });
    const spec = { hard: { 'count/events': '10' } };
    await client.resource(resourceQuotas).create({ apiVersion: 'v1', kind: 'ResourceQuota', metadata: at, spec });
    await cluster.run(3_000);
    t.strictSame(await used(), { 'count/events': '1' });
    await client.resource(events).delete(metadata);
    await cluster.run(61_000);
    t.strictSame(await used(), { 'count/events': '0' });
  },
);

t.test('a PVC counts in the quota of its old VolumeAttributesClass until the volume has been modified', async (t) => {
  const cluster = await startCluster();
  t.teardown(() => cluster.close());
  const { client } = cluster;
  const [quotas, claims] = [client.resource(resourceQuotas), client.resource(persistentVolumeClaims)];
  await cluster.startControllers();
  for (const name of ['fast', 'slow']) {
    const matchExpressions = [{ scopeName: 'VolumeAttributesClass', operator: 'In', values: [name] }];
    const spec = { hard: { persistentvolumeclaims: '1' }, scopeSelector: { matchExpressions } };
    await quotas.create({ apiVersion: 'v1', kind: 'ResourceQuota', metadata: { ...at, name }, spec });
  }
  const used = async () => {
    await cluster.run(3_000);
    const { items } = await quotas.list({});
    return items.flatMap(({ metadata, status }) =>
      status?.used?.['persistentvolumeclaims'] === '1' ? metadata.name : [],
    );
  };
  const [size, shared] = [{ storage: '1Gi' }, { accessModes: ['ReadWriteOnce'], volumeAttributesClassName: 'fast' }];
  await client.resource(persistentVolumes).create({
    apiVersion: 'v1',
    kind: 'PersistentVolume',
    metadata: { name: 'disk' },
    spec: { ...shared, capacity: size, csi: { driver: 'example.com', volumeHandle: 'disk' } },
  });
  const spec = { ...shared, resources: { requests: size } };
  await claims.create({ apiVersion: 'v1', kind: 'PersistentVolumeClaim', metadata: at, spec });
  t.same(await used(), ['fast']);

  const bound = await claims.get(at);
  t.equal(bound.status?.currentVolumeAttributesClassName, 'fast');
  await claims.update({ ...bound, spec: { ...bound.spec, volumeAttributesClassName: 'slow' } });
  t.same(await used(), ['fast', 'slow']);

  const modified = await claims.get(at);
  await claims.updateStatus({ ...modified, status: { ...modified.status, currentVolumeAttributesClassName: 'slow' } });
  t.same(await used(), ['slow']);
});

t.test("a ResourceQuota counts a claim's devices as an extended resource from when their class backs it", async (t) => {
  const { client, clock } = await clusterWith(t, ['resourcequota-controller']);
  const [devices, gpus] = ['gpu.deviceclass.resource.k8s.io/devices', 'requests.example.com/gpu'];
  const used = async () => {
    await clock.advance(3000);
    return (await client.resource(resourceQuotas).get(at)).status?.used;
  };
  await createClaim(client);
  await client
    .resource(resourceQuotas)
    .create({ apiVersion: 'v1', kind: 'ResourceQuota', metadata: at, spec: { hard: { [devices]: '2', [gpus]: '2' } } });
  t.strictSame(await used(), { [devices]: '1', [gpus]: '0' });
  const { apiVersion, kind } = deviceClasses;
  await client
    .resource(deviceClasses)
    .create({ apiVersion, kind, metadata: { name: 'gpu' }, spec: { extendedResourceName: 'example.com/gpu' } });
  t.strictSame(await used(), { [devices]: '1', [gpus]: '1' });
});
