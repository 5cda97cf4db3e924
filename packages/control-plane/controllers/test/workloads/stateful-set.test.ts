/** Tests the StatefulSet controller: pod ordering, rolling updates, ordinals and PersistentVolumeClaim retention. */
import {
  type StatefulSet,
  controllerRevisions,
  events,
  persistentVolumeClaims,
  pods,
  statefulSets,
} from '@flotilla/api';
import t, { type Test } from 'tap';
import { type Cluster, clusterWith, webDeployment } from '../support/cluster.ts';

const at = { namespace: 'default', name: 'web' };
const newImage = { template: webDeployment({}, 'web:2').spec.template };
const volumeClaimTemplates = [
  { metadata: { name: 'data' }, spec: { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '1Gi' } } } },
];

async function startSet(t: Test, spec: object, { isReady = true } = {}): Promise<Cluster> {
  const cluster = await clusterWith(t, ['statefulset-controller', 'garbage-collector-controller'], { nodes: 1 });
  cluster.kubelet.ready = () => isReady;
  const { selector, template } = webDeployment().spec;
  const whole = { replicas: 3, serviceName: 'web', selector, template, ...spec };
  const set = { apiVersion: 'apps/v1', kind: 'StatefulSet', metadata: at, spec: whole } as StatefulSet;
  await cluster.client.resource(statefulSets).create(set);
  await settle(cluster);
  return cluster;
}

const settle = (cluster: Cluster): Promise<void> => cluster.run(10_000, 500);

async function change(cluster: Cluster, spec: object): Promise<void> {
  await cluster.client.resource(statefulSets).patch(at, { type: 'application/merge-patch+json', body: { spec } });
  await settle(cluster);
}

/**
 * Returns the StatefulSet's pods as `ordinal:imageTag` pairs. For example, `0:1 1:2` means that pod 0 runs the image
 * web:1 and pod 1 runs web:2.
 */
async function members(cluster: Cluster): Promise<string> {
  const all = await cluster.pods();
  return all
    .map(({ metadata, spec }) => metadata.name.slice(4) + (spec.containers[0]?.image?.slice(3) ?? ''))
    .sort()
    .join(' ');
}

async function claims({ client }: Cluster): Promise<readonly string[]> {
  return (await client.resource(persistentVolumeClaims).list()).items.map(({ metadata }) => metadata.name).sort();
}

async function updateEvents({ client }: Cluster): Promise<readonly string[]> {
  const { items } = await client.resource(events).list();
  return items.flatMap(({ reason, message = '' }) => (reason === 'SuccessfulUpdate' ? message : [])).sort();
}

t.test('an OrderedReady StatefulSet creates a pod only after the previous pod is ready', async (t) => {
  t.equal(await members(await startSet(t, {}, { isReady: false })), '0:1');
});

t.test('a Parallel StatefulSet creates and deletes pods without waiting for other pods to be ready', async (t) => {
  const cluster = await startSet(t, { podManagementPolicy: 'Parallel' }, { isReady: false });
  t.equal(await members(cluster), '0:1 1:1 2:1');
  await change(cluster, { replicas: 1 });
  t.equal(await members(cluster), '0:1');
});

t.test('StatefulSet pods below the partition keep the old template, even when they are recreated', async (t) => {
  const cluster = await startSet(t, { updateStrategy: { type: 'RollingUpdate', rollingUpdate: { partition: 2 } } });
  await change(cluster, newImage);
  await cluster.client.resource(pods).delete({ ...at, name: 'web-0' });
  await settle(cluster);
  t.equal(await members(cluster), '0:1 1:1 2:2');
  t.match((await cluster.client.resource(statefulSets).get(at)).status, { currentReplicas: 2, updatedReplicas: 1 });
  await change(cluster, { updateStrategy: { rollingUpdate: { partition: 0 } } });
  t.equal(await members(cluster), '0:2 1:2 2:2');
});

for (const [podManagementPolicy, stalled] of [
  ['Parallel', '0:1 1:1 2:2 3:2'],
  ['OrderedReady', '0:1 1:1 2:2'],
] as const) {
  t.test(
    `a rolling update of a StatefulSet with ${podManagementPolicy} makes at most maxUnavailable pods unavailable`,
    async (t) => {
      const updateStrategy = { type: 'RollingUpdate', rollingUpdate: { maxUnavailable: 2 } };
      const cluster = await startSet(t, { replicas: 4, podManagementPolicy, updateStrategy });
      cluster.kubelet.ready = ({ spec }) => spec.containers[0]?.image === 'web:1';
      await change(cluster, newImage);
      t.equal(await members(cluster), stalled);
      cluster.kubelet.ready = () => true;
      await settle(cluster);
      t.equal(await members(cluster), '0:2 1:2 2:2 3:2');
    },
  );
}

t.test(
  'a Parallel StatefulSet replaces all its unavailable outdated pods at once, because they cost no availability',
  async (t) => {
    const cluster = await startSet(t, { podManagementPolicy: 'Parallel' }, { isReady: false });
    await change(cluster, newImage);
    t.equal(await members(cluster), '0:2 1:2 2:2');
  },
);

t.test(
  'when the update of a StatefulSet without a rollingUpdate field stalls, an outdated pod that is deleted is recreated from the old template',
  async (t) => {
    const cluster = await startSet(t, { updateStrategy: { type: 'RollingUpdate' } });
    cluster.kubelet.ready = ({ spec }) => spec.containers[0]?.image === 'web:1';
    await change(cluster, newImage);
    await cluster.client.resource(pods).delete({ ...at, name: 'web-0' });
    await settle(cluster);
    t.equal(await members(cluster), '0:1 1:1 2:2');
    cluster.kubelet.ready = () => true;
    await settle(cluster);
    t.equal(await members(cluster), '0:2 1:2 2:2');
  },
);

t.test('a StatefulSet rounds a percentage in maxUnavailable down', async (t) => {
  const updateStrategy = { type: 'RollingUpdate', rollingUpdate: { maxUnavailable: '50%' } };
  const cluster = await startSet(t, { podManagementPolicy: 'Parallel', updateStrategy });
  cluster.kubelet.ready = ({ spec }) => spec.containers[0]?.image === 'web:1';
  await change(cluster, newImage);
  t.equal(await members(cluster), '0:1 1:1 2:2');
});

t.test('a StatefulSet numbers its pods from ordinals.start, and replaces pods when that value changes', async (t) => {
  const cluster = await startSet(t, { ordinals: { start: 5 } });
  t.equal(await members(cluster), '5:1 6:1 7:1');
  await change(cluster, { ordinals: { start: 3 } });
  t.equal(await members(cluster), '3:1 4:1 5:1');
});

t.test(
  "when an unrelated pod has the name of a StatefulSet's next pod, the StatefulSet neither deletes surplus pods nor creates PVCs for higher ordinals",
  async (t) => {
    const cluster = await startSet(t, { podManagementPolicy: 'Parallel', replicas: 1, volumeClaimTemplates });
    const stranger = { metadata: { ...at, name: 'web-1' }, spec: newImage.template.spec };
    await cluster.client.resource(pods).create({ apiVersion: 'v1', kind: 'Pod', ...stranger });
    await change(cluster, { ordinals: { start: 1 }, replicas: 2 });
    t.same([await members(cluster), await claims(cluster)], ['0:1 1:2', ['data-web-0', 'data-web-1']]);
    t.notOk((await cluster.client.resource(events).list()).items.some(({ type }) => type === 'Warning'));
  },
);

t.test(
  'with whenScaled: Delete, a StatefulSet deletes only the PVCs of the pods that a scale-down removes',
  async (t) => {
    const persistentVolumeClaimRetentionPolicy = { whenScaled: 'Delete' };
    const cluster = await startSet(t, { volumeClaimTemplates, persistentVolumeClaimRetentionPolicy });
    await change(cluster, { replicas: 1 });
    t.same(await claims(cluster), ['data-web-0']);
    await cluster.client.resource(statefulSets).delete(at);
    await settle(cluster);
    t.same([await members(cluster), await claims(cluster)], ['', ['data-web-0']]);
  },
);

t.test(
  'with whenDeleted: Delete, a StatefulSet keeps all PVCs on a scale-down and deletes them when it is deleted',
  async (t) => {
    const persistentVolumeClaimRetentionPolicy = { whenDeleted: 'Delete' };
    const cluster = await startSet(t, { volumeClaimTemplates, persistentVolumeClaimRetentionPolicy });
    await change(cluster, { replicas: 1 });
    t.equal((await claims(cluster)).length, 3);
    await cluster.client.resource(statefulSets).delete(at);
    await settle(cluster);
    t.same(await claims(cluster), []);
  },
);

t.test(
  'a StatefulSet applies a changed PVC retention policy in ordinal order, with an Event for each updated pod',
  async (t) => {
    const cluster = await startSet(t, { volumeClaimTemplates });
    cluster.kubelet.ready = ({ metadata }) => metadata.name !== 'web-1';
    await cluster.client.resource(pods).delete({ ...at, name: 'web-1' });
    await settle(cluster);
    await change(cluster, { persistentVolumeClaimRetentionPolicy: { whenDeleted: 'Delete' } });
    t.same(await updateEvents(cluster), ['update Pod web-0 in StatefulSet web successful']);
  },
);

t.test('a changed PVC retention policy also reaches the pending pod that a StatefulSet waits for', async (t) => {
  const cluster = await startSet(t, { volumeClaimTemplates });
  cluster.kubelet.heartbeats = () => false;
  await cluster.client.resource(pods).delete({ ...at, name: 'web-1' }, { gracePeriodSeconds: 0 });
  await settle(cluster);
  await change(cluster, { persistentVolumeClaimRetentionPolicy: { whenDeleted: 'Delete' } });
  await cluster.client.resource(statefulSets).delete(at);
  await settle(cluster);
  // The policy has not reached web-2, which comes after the pending pod.
  t.same(await claims(cluster), ['data-web-2']);
});

t.test("a Parallel StatefulSet records no Event when a pending pod's claims get a new owner", async (t) => {
  const cluster = await startSet(t, { volumeClaimTemplates, podManagementPolicy: 'Parallel' });
  cluster.kubelet.heartbeats = () => false;
  await cluster.client.resource(pods).delete({ ...at, name: 'web-1' }, { gracePeriodSeconds: 0 });
  await settle(cluster);
  await change(cluster, { persistentVolumeClaimRetentionPolicy: { whenDeleted: 'Delete' } });
  t.same(await updateEvents(cluster), [
    'update Pod web-0 in StatefulSet web successful',
    'update Pod web-2 in StatefulSet web successful',
  ]);
  await cluster.client.resource(statefulSets).delete(at);
  await settle(cluster);
  t.same(await claims(cluster), []);
});

for (const [propagationPolicy, left] of [
  ['Orphan', 1],
  ['Foreground', 0],
] as const) {
  t.test(
    `a StatefulSet that is being deleted with the ${propagationPolicy} policy creates no new ControllerRevision`,
    async (t) => {
      const cluster = await startSet(t, {});
      const created: unknown[] = [];
      cluster.server.intercept = ({ verb, ref, body }) => {
        if (verb === 'create' && ref.resource === 'controllerrevisions') created.push(body);
      };
      await cluster.client.resource(statefulSets).delete(at, { propagationPolicy });
      await settle(cluster);
      t.same(created, []);
      t.equal((await cluster.client.resource(controllerRevisions).list()).items.length, left);
    },
  );
}
