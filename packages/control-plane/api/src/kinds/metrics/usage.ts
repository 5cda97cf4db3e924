/**
 * Defines the NodeMetrics and PodMetrics kinds, which report current resource usage. They are not stored: the API
 * server queries the kubelets on every request.
 */
import { ageColumn, nameColumn, textColumn } from '../../columns.ts';
import { type VersionDefinition, defineKind } from '../../registration/define-kind.ts';
import type { KubeObject, NodeMetrics, PodMetrics } from '../../object.ts';
import { loadModel } from '../../schema/model-of.ts';
import type { Model } from '../../schema/schema.ts';

const shared = {
  group: 'metrics.k8s.io',
  version: 'v1beta1',
  nameRule: () => [],
  verbs: ['get', 'list'],
} as const;

/** The two versions have the same fields. */
function inV1<T extends KubeObject>(model: Model<KubeObject>): VersionDefinition<KubeObject, T> {
  return {
    version: 'v1',
    model,
    toStored: (object) => ({ ...object, apiVersion: `${shared.group}/${shared.version}` }) as T,
    fromStored: (object) => ({ ...object, apiVersion: `${shared.group}/v1` }),
  };
}

const window = { name: 'Window', description: 'The time window over which CPU usage was measured.' };

export const nodeMetrics = defineKind<NodeMetrics>({
  ...shared,
  kind: 'NodeMetrics',
  plural: 'nodes',
  namespaced: false,
  storagePrefix: '/registry/metrics.k8s.io/nodes/',
  model: loadModel('metrics/v1beta1', 'NodeMetrics'),
  otherVersions: [inV1(loadModel('metrics/v1', 'NodeMetrics'))],
  columns: [
    nameColumn,
    textColumn({ name: 'CPU', description: 'CPU in use.' }, ({ usage }) => usage['cpu'] ?? ''),
    textColumn({ name: 'Memory', description: 'Memory in use.' }, ({ usage }) => usage['memory'] ?? ''),
    textColumn(window, (object) => object.window),
  ],
});

export const podMetrics = defineKind<PodMetrics>({
  ...shared,
  kind: 'PodMetrics',
  plural: 'pods',
  namespaced: true,
  storagePrefix: '/registry/metrics.k8s.io/pods/',
  model: loadModel('metrics/v1beta1', 'PodMetrics'),
  otherVersions: [inV1(loadModel('metrics/v1', 'PodMetrics'))],
  columns: [nameColumn, textColumn(window, (object) => object.window), ageColumn],
});
