/** Example nodes, volumes and pod scheduling constraints that the tests of several plugins share. */
import type { Node, Pod, PodAffinityTerm, PodSpec, TopologySpreadConstraint, Volume } from '@flotilla/api';
import { node, pod } from './objects.ts';

export const zone = 'topology.kubernetes.io/zone';
export const twoNodes = [node('a', { labels: { [zone]: 'north' } }), node('b', { labels: { [zone]: 'south' } })];
export const claimed = (name: string): Volume => ({ name, persistentVolumeClaim: { claimName: name } });
export const withStatus = (one: Node, status: Node['status']): Node => ({
  ...one,
  status: { ...one.status, ...status },
});

/** Returns a PVC and the PersistentVolume that it is bound to. */
export function storage(name: string, { labels = {}, accessModes = ['ReadWriteOnce'], spec = {} } = {}) {
  const annotations = { 'pv.kubernetes.io/bind-completed': 'yes' };
  return [
    {
      apiVersion: 'v1',
      kind: 'PersistentVolumeClaim',
      metadata: { name, namespace: 'default', annotations },
      spec: { volumeName: name, accessModes },
      status: { phase: 'Bound' },
    },
    {
      apiVersion: 'v1',
      kind: 'PersistentVolume',
      metadata: { name, labels },
      spec: { accessModes, csi: { driver: 'disks', volumeHandle: name }, ...spec },
    },
  ];
}

export const takesOneVolume = (name: string) => ({
  apiVersion: 'storage.k8s.io/v1',
  kind: 'CSINode',
  metadata: { name },
  spec: { drivers: [{ name: 'disks', nodeID: name, allocatable: { count: 1 } }] },
});
export const oneAttached = [
  ...twoNodes,
  ...['a', 'b'].map(takesOneVolume),
  ...storage('old'),
  ...storage('new'),
  pod('there', { nodeName: 'a', volumes: [claimed('old')] }),
];
export const inSouth = {
  required: { nodeSelectorTerms: [{ matchExpressions: [{ key: zone, operator: 'In', values: ['south'] }] }] },
};
export const withContainer = (one: Pod, fields: Partial<PodSpec['containers'][number]>): Pod => ({
  ...one,
  spec: { ...one.spec, containers: [{ name: 'main', image: 'node', ...fields }] },
});
export const onPort = (one: Pod, port: { readonly hostIP?: string; readonly protocol?: string } = {}): Pod =>
  withContainer(one, { ports: [{ containerPort: 80, hostPort: 8080, ...port }] });
export const db = { app: 'db' };
export const dbInZone: PodAffinityTerm = { topologyKey: zone, labelSelector: { matchLabels: db } };
export const requiring = (kind: 'podAffinity' | 'podAntiAffinity', term = dbInZone) => ({
  affinity: { [kind]: { requiredDuringSchedulingIgnoredDuringExecution: [term] } },
});
export const spreading = (fields: Partial<TopologySpreadConstraint> = {}) => ({
  topologySpreadConstraints: [{ ...dbInZone, maxSkew: 1, whenUnsatisfiable: 'DoNotSchedule', ...fields }],
});
