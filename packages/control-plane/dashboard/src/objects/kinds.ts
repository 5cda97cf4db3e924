/**
 * Defines how the dashboard names kinds and refers to objects. Kinds in the core group, and kinds that the dashboard
 * has specific code for, use their plain name. Any other kind has its group appended, so that
 * `Service.serving.knative.dev` is never mistaken for a `Service`.
 */
import type * as api from '@flotilla/api';
import type { ManagedCluster, StackService, VerticalPodAutoscaler } from './addon-kinds.ts';

interface Objects {
  ConfigMap: api.ConfigMap;
  ControllerRevision: api.ControllerRevision;
  CronJob: api.CronJob;
  CustomResourceDefinition: api.CustomResourceDefinition;
  DaemonSet: api.DaemonSet;
  Deployment: api.Deployment;
  EndpointSlice: api.EndpointSlice;
  Event: api.Event;
  HorizontalPodAutoscaler: api.autoscalingV2.HorizontalPodAutoscaler;
  Ingress: api.Ingress;
  Job: api.Job;
  ManagedCluster: ManagedCluster;
  Namespace: api.Namespace;
  Node: api.Node;
  PersistentVolumeClaim: api.PersistentVolumeClaim;
  Pod: api.Pod;
  ReplicaSet: api.ReplicaSet;
  Secret: api.Secret;
  Service: api.Service;
  StackService: StackService;
  StatefulSet: api.StatefulSet;
  VerticalPodAutoscaler: VerticalPodAutoscaler;
}

const knownKinds = new Map<string, readonly (keyof Objects)[]>([
  ['apiextensions.k8s.io', ['CustomResourceDefinition']],
  ['apps', ['ControllerRevision', 'DaemonSet', 'Deployment', 'ReplicaSet', 'StatefulSet']],
  ['autoscaling', ['HorizontalPodAutoscaler']],
  ['autoscaling.k8s.io', ['VerticalPodAutoscaler']],
  ['batch', ['CronJob', 'Job']],
  ['clusters.clusternet.io', ['ManagedCluster']],
  ['compose.flotilla.dev', ['StackService']],
  ['discovery.k8s.io', ['EndpointSlice']],
  ['networking.k8s.io', ['Ingress']],
]);

export type ObjectOf<K extends string> = K extends keyof Objects ? Objects[K] : api.KubeObject;

export interface Reference {
  /** The kind, in the form that `qualifiedKindName` returns. */
  readonly kind: string;
  /** The object's namespace. It is ignored for a cluster-scoped kind. */
  readonly namespace?: string | undefined;
  /** The object's name. If it is absent, the reference is to the whole collection. */
  readonly name?: string | undefined;
}

export function qualifiedKindName({
  apiVersion = '',
  kind = '',
}: Partial<Record<'apiVersion' | 'kind', string | undefined>>): string {
  const group = apiVersion.split('/').at(-2);
  return !group || knownKinds.get(group)?.some((known) => known === kind) ? kind : `${kind}.${group}`;
}

export function isKind<K extends keyof Objects>(object: api.KubeObject, ...kinds: readonly K[]): object is Objects[K] {
  return kinds.some((kind) => kind === object.kind && kind === qualifiedKindName(object));
}

export function referenceTo(object: api.KubeObject): Reference {
  return { kind: qualifiedKindName(object), namespace: object.metadata.namespace, name: object.metadata.name };
}

export const objectKeyOf = ({ metadata }: Pick<api.KubeObject, 'metadata'>): string =>
  `${metadata.namespace ?? ''}/${metadata.name}`;
