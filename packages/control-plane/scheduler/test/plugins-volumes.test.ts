/** Tests the volume plugins: VolumeBinding, VolumeZone, VolumeRestrictions and NodeVolumeLimits. */
import type { Volume } from '@flotilla/api';
import { seededRandomness } from '@flotilla/base';
import {
  composeProfile,
  createReadOnlyContext,
  defaultProfileConfiguration,
  explainPod,
  planProfile,
  buildSnapshot,
  buildNodeTable,
} from '@flotilla/scheduler';
import t from 'tap';
import { cyclesOver, standardProfile } from './support/cycles.ts';
import { claimed, inSouth, oneAttached, storage, takesOneVolume, twoNodes, zone } from './support/examples.ts';
import { node, pod } from './support/objects.ts';
import { testRows } from './support/plugin-rows.ts';

const disk = (readOnly: boolean): Volume => ({ name: 'disk', gcePersistentDisk: { pdName: 'one', readOnly } });
const oldZone = 'failure-domain.beta.kubernetes.io/zone';
const relabeled = [
  node('new', { labels: { [zone]: 'north' } }),
  node('old', { labels: { [oldZone]: 'north' } }),
  node('moved', { labels: { [zone]: 'north', [oldZone]: 'south' } }),
];

testRows([
  {
    rule: 'a pod is restricted to the zones in the label of its PersistentVolume',
    plugin: 'VolumeZone',
    cluster: [...twoNodes, node('nowhere'), ...storage('data', { labels: { [zone]: 'north__west' } })],
    pod: pod('new', { volumes: [claimed('data')] }),
    answers: { a: true, b: false, nowhere: true },
  },
  {
    rule: 'a volume’s deprecated zone label is matched against a node’s current label only if the node lacks the deprecated one',
    plugin: 'VolumeZone',
    cluster: [...relabeled, ...storage('data', { labels: { [oldZone]: 'north' } })],
    pod: pod('new', { volumes: [claimed('data')] }),
    answers: { new: true, old: true, moved: false },
  },
  {
    rule: 'a volume’s current zone label is never matched against a node’s deprecated zone label',
    plugin: 'VolumeZone',
    cluster: [...relabeled, ...storage('data', { labels: { [zone]: 'north' } })],
    pod: pod('new', { volumes: [claimed('data')] }),
    answers: { new: true, old: false, moved: true },
  },
  {
    rule: 'a pod is restricted to the nodes that match the node affinity of its bound PersistentVolume',
    plugin: 'VolumeBinding',
    cluster: [...twoNodes, ...storage('data', { spec: { nodeAffinity: inSouth } })],
    pod: pod('new', { volumes: [claimed('data')] }),
    answers: { a: false, b: true },
  },
  ...[true, false].map((readOnly) => ({
    rule: readOnly
      ? 'pods on one node can share a disk that both mount read-only'
      : 'a pod that mounts a disk read-write cannot share it with another pod on the node',
    plugin: 'VolumeRestrictions',
    cluster: [...twoNodes, pod('there', { nodeName: 'a', volumes: [disk(true)] })],
    pod: pod('new', { volumes: [disk(readOnly)] }),
    answers: { a: readOnly, b: true },
  })),
  {
    rule: 'all nodes reject a pod whose ReadWriteOncePod PVC is in use by another pod',
    plugin: 'VolumeRestrictions',
    cluster: [
      ...twoNodes,
      ...storage('data', { accessModes: ['ReadWriteOncePod'] }),
      pod('there', { nodeName: 'a', volumes: [claimed('data')] }),
    ],
    pod: pod('new', { volumes: [claimed('data')] }),
    answers: { a: false, b: false },
  },
  {
    rule: 'a node rejects a pod that would exceed the volume limit of the CSI driver',
    plugin: 'NodeVolumeLimits',
    cluster: oneAttached,
    pod: pod('new', { volumes: [claimed('new')] }),
    answers: { a: false, b: true },
  },
  {
    rule: 'a volume that several pods share counts only once toward the limit',
    plugin: 'NodeVolumeLimits',
    cluster: oneAttached,
    pod: pod('new', { volumes: [claimed('old')] }),
    answers: { a: true, b: true },
  },
]);

const waitingClaim = [
  {
    apiVersion: 'storage.k8s.io/v1',
    kind: 'StorageClass',
    metadata: { name: 'late' },
    provisioner: 'other-disks',
    volumeBindingMode: 'WaitForFirstConsumer',
  },
  {
    apiVersion: 'v1',
    kind: 'PersistentVolumeClaim',
    metadata: { name: 'new', namespace: 'default' },
    spec: { storageClassName: 'late', accessModes: ['ReadWriteOnce'] },
  },
];

for (const [state, objects] of Object.entries({ bound: storage('new'), waiting: waitingClaim })) {
  t.test(
    `the volume plugins do not look up a ${state} PVC once per node when no node is near its volume limit`,
    async (t) => {
      const names = Array.from({ length: 100 }, (_none, i) => `n${i}`);
      const snapshot = buildSnapshot([...names.flatMap((name) => [node(name), takesOneVolume(name)]), ...objects]);
      const context = createReadOnlyContext(snapshot);
      let readings = 0;
      const cache: typeof context.cache = (kind) => {
        if (kind.plural.startsWith('persistentvolume')) readings++;
        return context.cache(kind);
      };
      const profile = composeProfile(await planProfile(defaultProfileConfiguration, '.'), { ...context, cache });
      const explained = explainPod(pod('new', { volumes: [claimed('new')] }), buildNodeTable(snapshot), profile);
      t.equal(explained.filter(({ outcome }) => outcome === 'fits').length, 100);
      t.ok(readings < 20, `${readings} readings`);
    },
  );
}

t.test(
  'VolumeRestrictions: a ReadWriteOncePod PVC becomes usable when its pod is removed, without a scan of all pods',
  (t) => {
    const holder = pod('holder', { nodeName: 'a', volumes: [claimed('data')] });
    const cluster = [node('a'), ...storage('data', { accessModes: ['ReadWriteOncePod'] }), holder];
    const table = buildNodeTable(buildSnapshot(cluster));
    const scans = t.capture(table, 'placed', () => []);
    const cycles = cyclesOver(table, { profile: standardProfile(cluster), randomness: seededRandomness(1) });
    const coming = pod('new', { volumes: [claimed('data')] });
    t.match(cycles.run(coming), {
      diagnosis: { message: /ReadWriteOncePod access mode already in-use by another pod/ },
    });
    table.removePod('default/holder');
    t.equal(cycles.run(coming).outcome, 'fits');
    t.same(scans(), []);
    t.end();
  },
);

const inStorage = (kind: string, name: string, fields: object) => ({
  apiVersion: 'storage.k8s.io/v1',
  kind,
  metadata: { name },
  ...fields,
});
const sized = [
  waitingClaim[0],
  { ...waitingClaim[1], spec: { ...waitingClaim[1].spec, resources: { requests: { storage: '1Gi' } } } },
];
const published = [
  inStorage('CSIDriver', 'other-disks', { spec: { storageCapacity: true } }),
  ...Object.entries({ a: '4Gi', b: '10Gi' }).map(([name, capacity]) =>
    inStorage('CSIStorageCapacity', name, {
      storageClassName: 'late',
      capacity,
      nodeTopology: { matchLabels: { 'kubernetes.io/hostname': name } },
    }),
  ),
];
const availableInSouth = {
  apiVersion: 'v1',
  kind: 'PersistentVolume',
  metadata: { name: 'free' },
  spec: {
    storageClassName: 'late',
    accessModes: ['ReadWriteOnce'],
    capacity: { storage: '2Gi' },
    nodeAffinity: inSouth,
  },
  status: { phase: 'Available' },
};
const user = pod('new', { volumes: [claimed('new')] });

testRows([
  {
    rule: 'the node with the most storage left scores highest',
    plugin: 'VolumeBinding',
    cluster: [...twoNodes, ...sized, ...published],
    pod: user,
    answers: { a: 75, b: 90 },
  },
  {
    rule: 'a rising shape prefers the fullest storage',
    plugin: 'VolumeBinding',
    args: {
      shape: [
        { utilization: 0, score: 0 },
        { utilization: 100, score: 10 },
      ],
    },
    cluster: [...twoNodes, ...sized, ...published],
    pod: user,
    answers: { a: 25, b: 10 },
  },
  {
    rule: 'an existing volume is scored by its size, and storage of an unknown size gets no points',
    plugin: 'VolumeBinding',
    cluster: [...twoNodes, ...sized, availableInSouth],
    pod: user,
    answers: { a: 0, b: 50 },
  },
  ...[true, false].map((preventPodSchedulingIfMissing) => ({
    rule: `a node needs the volume’s driver only if the CSIDriver says so (${preventPodSchedulingIfMissing})`,
    plugin: 'NodeVolumeLimits',
    cluster: [
      ...twoNodes,
      node('without-csinode'),
      ...sized,
      inStorage('CSIDriver', 'other-disks', { spec: { preventPodSchedulingIfMissing } }),
      inStorage('CSINode', 'a', { spec: { drivers: [{ name: 'other-disks', nodeID: 'a' }] } }),
      inStorage('CSINode', 'b', { spec: { drivers: [] } }),
    ],
    pod: user,
    answers: { a: true, b: !preventPodSchedulingIfMissing, 'without-csinode': !preventPodSchedulingIfMissing },
  })),
]);

t.test('VolumeBinding scans the PersistentVolumes once for a pod, and checks each node once', async (t) => {
  let checks = 0;
  const counting = (name: string) => {
    const { metadata, ...rest } = node(name);
    const labels = Object.defineProperty({ ...metadata.labels }, zone, { get: () => (checks++, 'south') });
    return { ...rest, metadata: { name, labels } };
  };
  const snapshot = buildSnapshot([counting('a'), counting('b'), ...sized, availableInSouth]);
  const scans = t.capture(snapshot.caches.get('persistentvolumes'), 'list', () => [availableInSouth]);
  const profile = composeProfile(await planProfile(defaultProfileConfiguration, '.'), createReadOnlyContext(snapshot));
  const cycles = cyclesOver(buildNodeTable(snapshot), { profile, randomness: seededRandomness(1) });
  checks = 0;
  t.same([cycles.run(user).outcome, scans().length, checks], ['fits', 1, 2]);
});
