/**
 * Tests deletions that involve other objects: garbage collection of dependents, and the reporting of what blocks a
 * deletion.
 */
import {
  type KubeObject,
  type OwnerReference,
  badRequest,
  clusterRoles,
  configMaps,
  deployments,
  jobs,
  namespaces,
  persistentVolumeClaims,
  persistentVolumes,
  pods,
  replicaSets,
  secrets,
  volumeAttributesClasses,
} from '@flotilla/api';
import type { ResourceType } from '@flotilla/api-client';
import t from 'tap';
import { type Cluster, clusterWith, webDeployment } from './support/cluster.ts';
import { readEvents } from './support/events.ts';

const collector = ['garbage-collector-controller'];
const at = (name: string) => ({ namespace: 'default', name });
const claimSpec = { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '1Gi' } } };

function create<T extends KubeObject>(
  { client }: Cluster,
  type: ResourceType<T>,
  metadata: object,
  rest = {},
): Promise<T> {
  const apiVersion = type.group === '' ? type.version : `${type.group}/${type.version}`;
  return client.resource(type).create({ apiVersion, kind: type.kind, metadata, ...rest } as T);
}

function ownedBy({ apiVersion, kind, metadata }: KubeObject): { ownerReferences: OwnerReference[] } {
  const { name, uid = '' } = metadata;
  return { ownerReferences: [{ apiVersion, kind, name, uid, blockOwnerDeletion: true }] };
}

async function names<T extends KubeObject>({ client }: Cluster, type: ResourceType<T>): Promise<readonly string[]> {
  return (await client.resource(type).list()).items.map(({ metadata }) => metadata.name);
}

t.test(
  'the garbage collector keeps an orphaned dependent even while its stale cache still shows the owner reference',
  async (t) => {
    const cluster = await clusterWith(t, collector);
    const { client, clock, server } = cluster;
    const owner = await create(cluster, secrets, at('owner'));
    await create(cluster, configMaps, { ...at('orphan'), ...ownedBy(owner) });
    await clock.advance(100);
    server.history.holdWatches('/configmaps');
    await client.resource(secrets).delete(at('owner'), { propagationPolicy: 'Orphan' });
    await clock.advance(1000);
    server.history.releaseWatches();
    await clock.advance(1000);
    t.same([await names(cluster, secrets), await names(cluster, configMaps)], [[], ['orphan']]);
  },
);

t.test(
  "deleting an owner with the Orphan policy also orphans a dependent that is not in the garbage collector's cache yet",
  async (t) => {
    const cluster = await clusterWith(t, collector);
    const { client, clock, server } = cluster;
    const owner = await create(cluster, secrets, at('owner'));
    server.history.holdWatches('/configmaps');
    await create(cluster, configMaps, { ...at('orphan'), ...ownedBy(owner) });
    await client.resource(secrets).delete(at('owner'), { propagationPolicy: 'Orphan' });
    await clock.advance(1000);
    server.history.releaseWatches();
    await clock.advance(1000);
    t.same([await names(cluster, secrets), await names(cluster, configMaps)], [[], ['orphan']]);
  },
);

t.test(
  'the garbage collector deletes a dependent whose owner was created and deleted while the watch was disconnected',
  async (t) => {
    const cluster = await clusterWith(t, collector);
    const { client, clock, server } = cluster;
    server.history.holdWatches('/secrets');
    const owner = await create(cluster, secrets, at('owner'));
    await create(cluster, configMaps, { ...at('dependent'), ...ownedBy(owner) });
    await clock.advance(1000);
    await client.resource(secrets).delete(at('owner'));
    server.history.breakWatches();
    server.history.releaseWatches();
    server.history.compact();
    await clock.advance(10_000);
    t.same(await names(cluster, configMaps), []);
  },
);

t.test(
  'the garbage collector handles object names with spaces, and does not confuse them with other objects',
  async (t) => {
    const cluster = await clusterWith(t, collector);
    const owner = await create(cluster, clusterRoles, { name: 'the owner' });
    await create(cluster, clusterRoles, { name: 'the' });
    await create(cluster, clusterRoles, { name: 'the one owned', ...ownedBy(owner) });
    await cluster.client.resource(clusterRoles).delete(owner.metadata, { propagationPolicy: 'Foreground' });
    await cluster.clock.advance(1000);
    t.same(await names(cluster, clusterRoles), ['the']);
  },
);

for (const [size, deleted] of [
  [1, 1],
  [2, 1],
  [3, 1],
  [3, 3],
] as const) {
  t.test(
    `the garbage collector removes a cycle of ${size} owners when ${deleted} of them are deleted in the foreground`,
    async (t) => {
      const cluster = await clusterWith(t, collector);
      const maps = cluster.client.resource(configMaps);
      const first = await create(cluster, configMaps, at('0'));
      let last = first;
      for (let i = 1; i < size; i++) last = await create(cluster, configMaps, { ...at(`${i}`), ...ownedBy(last) });
      await maps.update({ ...first, metadata: { ...first.metadata, ...ownedBy(last) } });
      await cluster.clock.advance(100);
      cluster.server.history.holdWatches('/configmaps');
      for (let i = 0; i < deleted; i++) await maps.delete(at(`${i}`), { propagationPolicy: 'Foreground' });
      cluster.server.history.releaseWatches();
      await cluster.clock.advance(1000);
      t.same(await names(cluster, configMaps), []);
    },
  );
}

t.test(
  'a deletion that is blocked for more than 10 s gets exactly one DeletionBlocked Event that names the cause',
  async (t) => {
    const cluster = await clusterWith(t, [...collector, 'namespace-controller', 'pvc-protection', 'pv-protection']);
    const { client, clock, server } = cluster;
    const finalizers = ['example.com/hold'];
    await create(cluster, namespaces, { name: 'doomed' });
    await create(cluster, configMaps, { namespace: 'doomed', name: 'held', finalizers });
    const owner = await create(cluster, secrets, at('owner'));
    await create(cluster, configMaps, { ...at('held'), ...ownedBy(owner), finalizers });
    const claim = { ...at('claim'), finalizers: ['kubernetes.io/pvc-protection'] };
    await create(cluster, persistentVolumeClaims, claim, { spec: claimSpec });
    const volumes = [{ name: 'data', persistentVolumeClaim: { claimName: 'claim' } }];
    await create(cluster, pods, at('user'), {
      spec: { nodeName: 'n1', containers: [{ name: 'a', image: 'a' }], volumes },
    });
    const spec = {
      accessModes: ['ReadWriteOnce'],
      capacity: { storage: '1Gi' },
      hostPath: { path: '/data' },
      claimRef: at('claim'),
    };
    const volume = await create(
      cluster,
      persistentVolumes,
      { name: 'volume', finalizers: ['kubernetes.io/pv-protection'] },
      { spec },
    );
    await client.resource(persistentVolumes).updateStatus({ ...volume, status: { phase: 'Bound' } });

    await client.resource(namespaces).delete({ name: 'doomed' });
    await client.resource(secrets).delete(at('owner'), { propagationPolicy: 'Foreground' });
    await client.resource(persistentVolumeClaims).delete(at('claim'));
    await client.resource(persistentVolumes).delete({ name: 'volume' });
    let writes = 0;
    server.intercept = ({ verb, ref }) => {
      if (ref.resource === 'events' && (verb === 'create' || verb === 'patch') && ref.namespace === 'default') writes++;
    };
    await clock.advance(5000);
    t.equal(writes, 0);
    await clock.advance(10_000);
    t.same(await readEvents(cluster, 'DeletionBlocked'), [
      'Namespace doomed: Some resources are remaining: configmaps. has 1 resource instances. Some content in the namespace has finalizers remaining: example.com/hold in 1 resource instances',
      'PersistentVolume volume: Still bound to PersistentVolumeClaim default/claim',
      'PersistentVolumeClaim claim: Still used by Pod user',
      'Secret owner: Waiting for dependents to be deleted: ConfigMap held',
    ]);
    t.equal(writes, 4);
  },
);

/** Returns the message of an object's `DeletionBlocked` condition, if it has one. */
function blockage({
  status,
}: {
  status?: { conditions?: readonly { type: string; message?: string | undefined }[] | undefined } | undefined;
}): string | undefined {
  return status?.conditions?.find(({ type }) => type === 'DeletionBlocked')?.message;
}

t.test(
  "a workload whose deletion is blocked gets a DeletionBlocked condition, which the workload's own controller preserves",
  async (t) => {
    const cluster = await clusterWith(t, [...collector, 'deployment', 'replicaset', 'job']);
    const { client, clock, server } = cluster;
    const web = webDeployment({ replicas: 1 });
    const { template } = web.spec;
    await create(cluster, deployments, { ...at('web'), finalizers: ['example.com/hold'] }, { spec: web.spec });
    await create(cluster, jobs, at('once'), {
      spec: { template: { spec: { ...template.spec, restartPolicy: 'Never' } } },
    });
    await clock.advance(1000);
    const hold = async (finalizers: readonly string[]): Promise<void> => {
      const patch = { type: 'application/merge-patch+json', body: { metadata: { finalizers } } } as const;
      for (const { metadata } of await cluster.pods()) await client.resource(pods).patch(metadata, patch);
    };
    await hold(['example.com/hold']);
    await client.resource(deployments).delete(at('web'), { propagationPolicy: 'Foreground' });
    await client.resource(jobs).delete(at('once'), { propagationPolicy: 'Foreground' });
    await clock.advance(5000);
    t.equal(blockage(await cluster.deployment()), undefined, 'not while the deletion is young');
    await clock.advance(10_000);
    t.match(blockage(await cluster.deployment()), /^Waiting for dependents to be deleted: ReplicaSet web-/);
    t.match((await cluster.replicaSets()).map(blockage), [/^Waiting for dependents to be deleted: Pod web-/]);
    t.match(blockage(await client.resource(jobs).get(at('once'))), /^Waiting for dependents to be deleted: Pod once-/);

    const { revision } = server.history;
    await clock.advance(120_000);
    t.equal(server.history.revision, revision, 'nothing more is written');
    await hold([]);
    await clock.advance(1000);
    t.same([await names(cluster, replicaSets), await names(cluster, jobs)], [[], []]);
    t.equal(blockage(await cluster.deployment()), undefined, 'another finalizer holds it now');
  },
);

t.test(
  'a deleted PVC gets a DeletionBlocked condition while in use, and loses its protection finalizer once unused even if status writes fail',
  async (t) => {
    const cluster = await clusterWith(t, ['pvc-protection']);
    const { client, clock, server } = cluster;
    const claims = client.resource(persistentVolumeClaims);
    const finalizers = ['kubernetes.io/pvc-protection', 'example.com/hold'];
    await create(cluster, persistentVolumeClaims, { ...at('claim'), finalizers }, { spec: claimSpec });
    const volumes = [{ name: 'data', persistentVolumeClaim: { claimName: 'claim' } }];
    await create(cluster, pods, at('user'), {
      spec: { nodeName: 'n1', containers: [{ name: 'a', image: 'a' }], volumes },
    });
    await claims.delete(at('claim'));
    await clock.advance(15_000);
    t.equal(blockage(await claims.get(at('claim'))), 'Still used by Pod user');
    server.intercept = ({ ref }) => {
      if (ref.subresource === 'status') throw badRequest('a webhook is against it');
    };
    await client.resource(pods).delete(at('user'), { gracePeriodSeconds: 0 });
    await clock.advance(1000);
    t.same((await claims.get(at('claim'))).metadata.finalizers, ['example.com/hold']);
  },
);

t.test(
  'a deleted VolumeAttributesClass is kept while a PVC refers to it, even if that PVC is not in the cache yet',
  async (t) => {
    const cluster = await clusterWith(t, ['volumeattributesclass-protection-controller']);
    const { client, clock, server } = cluster;
    const metadata = { name: 'fast', finalizers: ['kubernetes.io/vac-protection'] };
    await create(cluster, volumeAttributesClasses, metadata, { driverName: 'disk', parameters: { iops: '1' } });
    server.history.holdWatches('/persistentvolumeclaims');
    await create(cluster, persistentVolumeClaims, at('claim'), {
      spec: { ...claimSpec, volumeAttributesClassName: 'fast' },
    });
    await client.resource(volumeAttributesClasses).delete({ name: 'fast' });
    await clock.advance(1000);
    server.history.releaseWatches();
    await clock.advance(15_000);
    t.same(await readEvents(cluster, 'DeletionBlocked'), [
      'VolumeAttributesClass fast: Still used by PersistentVolumeClaim claim',
    ]);
    await client.resource(persistentVolumeClaims).delete(at('claim'));
    await clock.advance(1000);
    t.same(await names(cluster, volumeAttributesClasses), []);
  },
);

t.test('a bound PVC has the condition Unused since its last pod finished', async (t) => {
  const cluster = await clusterWith(t, ['pvc-protection']);
  const { client, clock } = cluster;
  const claims = client.resource(persistentVolumeClaims);
  const unused = async () => {
    await clock.advance(60_000);
    return (await claims.get(at('claim'))).status?.conditions?.find(({ type }) => type === 'Unused');
  };
  const claim = await create(cluster, persistentVolumeClaims, at('claim'), { spec: claimSpec });
  t.equal(await unused(), undefined);
  await claims.updateStatus({ ...claim, status: { phase: 'Bound' } });
  t.match(await unused(), { status: 'True', reason: 'NoPodsUsingPVC' });
  const volumes = [{ name: 'data', persistentVolumeClaim: { claimName: 'claim' } }];
  const pod = await create(cluster, pods, at('user'), { spec: { containers: [{ name: 'a', image: 'a' }], volumes } });
  t.match(await unused(), { status: 'False', reason: 'PodUsingPVC' });
  const finishedMs = clock.wallMs();
  await client.resource(pods).updateStatus({ ...pod, status: { phase: 'Succeeded' } });
  const { status, lastTransitionTime = '' } = (await unused()) ?? {};
  t.equal(status, 'True');
  t.ok(Math.abs(Date.parse(lastTransitionTime) - finishedMs) < 2000);
});
