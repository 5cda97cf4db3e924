/**
 * Builds the objects of clusterloader2's load test. There is one namespace with 3,000 pods for every 100 nodes. Half of
 * the pods belong to workloads with 5 replicas, a quarter to workloads with 30, and a quarter to workloads with 250.
 * One DaemonSet replaces 20 of the small workloads in each namespace.
 */
import {
  type KubeObject,
  configMaps,
  daemonSets,
  deployments,
  jobs,
  secrets,
  services,
  statefulSets,
} from '@flotilla/api';
import type { ResourceType } from '@flotilla/api-client';
import { buildDeployment, buildPodTemplate } from './workloads.ts';

export const workloadTypes: readonly ResourceType[] = [deployments, statefulSets, jobs, daemonSets];

export interface Planned {
  readonly type: ResourceType;
  readonly object: KubeObject;
  readonly pods: number;
}

type Name = Readonly<Record<'namespace' | 'name', string>>;

function planned(type: ResourceType, metadata: Name, fields: object, pods = 0): Planned {
  const apiVersion = type.group === '' ? type.version : `${type.group}/${type.version}`;
  return { type, object: { apiVersion, kind: type.kind, metadata, ...fields }, pods };
}

const selectorOf = ({ name }: Name) => ({ matchLabels: { app: name } });

export const planDaemonSet = (at: Name, nodes: number): Planned =>
  planned(daemonSets, at, { spec: { selector: selectorOf(at), template: buildPodTemplate(at.name) } }, nodes);

export const planPlainDeployment = (at: Name, pods: number): Planned => ({
  type: deployments,
  object: buildDeployment(at, pods),
  pods,
});

function jobOf(at: Name, pods: number): Planned {
  const { metadata, spec } = buildPodTemplate(at.name);
  const annotations = { 'pod-complete.stage.kwok.x-k8s.io/delay': '24h' };
  const template = { metadata: { ...metadata, annotations }, spec: { ...spec, restartPolicy: 'Never' } };
  return planned(jobs, at, { spec: { parallelism: pods, template } }, pods);
}

function statefulSetOf(at: Name, replicas: number): Planned {
  const spec = {
    replicas,
    podManagementPolicy: 'Parallel',
    selector: selectorOf(at),
    template: buildPodTemplate(at.name),
  };
  return planned(statefulSets, at, { spec }, replicas);
}

/**
 * Returns the objects for one workload of a size class. Index 0 is a Job, and index 1 is a StatefulSet unless it has
 * 250 pods. All other workloads are Deployments with a ConfigMap and a Secret, and every second one also has a Service.
 */
function groupOf(at: Name, { index, pods }: Readonly<Record<'index' | 'pods', number>>): readonly Planned[] {
  if (index === 0) return [jobOf(at, pods)];
  if (index === 1 && pods < 250) return [statefulSetOf(at, pods)];
  return [
    planned(configMaps, at, { data: { 'data.yaml': 'a: 1\nb: 2\nc: 3\n' } }),
    planned(secrets, at, { stringData: { password: at.name } }),
    ...(index % 2 === 0
      ? [planned(services, at, { spec: { selector: { app: at.name }, ports: [{ port: 80 }] } })]
      : []),
    planPlainDeployment(at, pods),
  ];
}

const sizes = [
  { size: 'big', groups: 3, pods: 250 },
  { size: 'medium', groups: 25, pods: 30 },
  { size: 'small', groups: 280, pods: 5 },
];

export const planNamespaceContent = (namespace: string): readonly Planned[] =>
  sizes.flatMap(({ size, groups, pods }) =>
    Array.from({ length: groups }, (_, index) =>
      groupOf({ namespace, name: `${size}-${index}` }, { index, pods }),
    ).flat(),
  );
