/**
 * Defines the storage objects that every randomly generated cluster shares. Only the nodes and the pods' choice of
 * volumes vary.
 */
import type { CSINode, PersistentVolume, PersistentVolumeClaim, StorageClass, Volume } from '@flotilla/api';

export interface Storage {
  readonly claims: readonly PersistentVolumeClaim[];
  readonly volumes: readonly PersistentVolume[];
  readonly classes: readonly StorageClass[];
  readonly csiNodes: readonly CSINode[];
}

export const zoneLabel = 'topology.kubernetes.io/zone';
export const oldZoneLabel = 'failure-domain.beta.kubernetes.io/zone';

const near = (key: string, value: string) => ({
  nodeAffinity: { required: { nodeSelectorTerms: [{ matchExpressions: [{ key, operator: 'In', values: [value] }] }] } },
});

const claim = (name: string, spec: Partial<PersistentVolumeClaim['spec']>, size = '1Gi'): PersistentVolumeClaim => ({
  apiVersion: 'v1',
  kind: 'PersistentVolumeClaim',
  metadata: {
    name,
    namespace: 'default',
    annotations: spec.volumeName === undefined ? {} : { 'pv.kubernetes.io/bind-completed': 'yes' },
  },
  spec: { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: size } }, ...spec },
});

const attached = (name: string, spec: object = {}, labels = {}): PersistentVolume => ({
  apiVersion: 'v1',
  kind: 'PersistentVolume',
  metadata: { name, labels },
  spec: { csi: { driver: 'disks', volumeHandle: name }, claimRef: { namespace: 'default', name }, ...spec },
});

const free = (name: string, size: string, reach: object): PersistentVolume => ({
  apiVersion: 'v1',
  kind: 'PersistentVolume',
  metadata: { name },
  spec: { storageClassName: 'local', accessModes: ['ReadWriteOnce'], capacity: { storage: size }, ...reach },
  status: { phase: 'Available' },
});

const storageClass = (name: string, provisioner: string, fields: Partial<StorageClass> = {}): StorageClass => ({
  apiVersion: 'storage.k8s.io/v1',
  kind: 'StorageClass',
  metadata: { name },
  provisioner,
  volumeBindingMode: 'WaitForFirstConsumer',
  ...fields,
});

const takes = (name: string, count: number): CSINode => ({
  apiVersion: 'storage.k8s.io/v1',
  kind: 'CSINode',
  metadata: { name },
  spec: { drivers: [{ name: 'disks', nodeID: name, topologyKeys: [], allocatable: { count } }] },
});

export const storage: Storage = {
  claims: [
    ...['anywhere', 'on-ssd', 'in-z1', 'in-old-z2'].map((name) => claim(name, { volumeName: name })),
    claim('sole', { volumeName: 'sole', accessModes: ['ReadWriteOncePod'] }),
    claim('small', { storageClassName: 'local' }),
    claim('large', { storageClassName: 'local' }, '5Gi'),
    claim('made', { storageClassName: 'late' }),
    claim('unbound', { storageClassName: 'early' }),
  ],
  volumes: [
    attached('anywhere'),
    attached('sole'),
    attached('on-ssd', near('disk', 'ssd')),
    attached('in-z1', {}, { [zoneLabel]: 'z1__z3' }),
    attached('in-old-z2', {}, { [oldZoneLabel]: 'z2' }),
    free('small-in-z1', '1Gi', near('zone', 'z1')),
    free('large-on-hdd', '5Gi', near('disk', 'hdd')),
  ],
  classes: [
    storageClass('local', 'kubernetes.io/no-provisioner'),
    storageClass('late', 'disks', {
      allowedTopologies: [{ matchLabelExpressions: [{ key: 'zone', values: ['z2'] }] }],
    }),
    storageClass('early', 'disks', { volumeBindingMode: 'Immediate' }),
  ],
  csiNodes: [takes('n0', 1), takes('n1', 1), takes('n2', 2)],
};

/** The volumes from which a generated pod's volumes are drawn. */
export const podVolumes: readonly Volume[] = [
  ...storage.claims.map(({ metadata: { name } }) => ({ name, persistentVolumeClaim: { claimName: name } })),
  { name: 'read', gcePersistentDisk: { pdName: 'one', readOnly: true } },
  { name: 'written', gcePersistentDisk: { pdName: 'one' } },
];
