/**
 * Implements `flotilla simulate`, which runs the real scheduler's code on a snapshot of a cluster, optionally with a
 * manifest applied to the snapshot.
 */
import {
  type Kind,
  type KubeObject,
  type Node,
  type PersistentVolumeClaim,
  type Pod,
  builtinKinds,
  controllerOf,
  decodeObject,
  deviceClasses,
  podGroups,
  priorityClasses,
  resourceClaimTemplates,
  resourceClaims,
  resourceSlices,
  deviceTaintRules,
  type PodGroup,
  type PriorityClass,
  isFinished,
  isTerminating,
  nodes,
  parseApiVersion,
  persistentVolumeClaims,
  persistentVolumes,
  pods,
  withPodLevelDefaults,
} from '@flotilla/api';
import { createMemoryServer, keyOf } from '@flotilla/api-client';
import { foreseeingKinds } from '@flotilla/apiserver';
import { OperatingError, errorMessageOf, isRecord, jsonText, seededRandomness } from '@flotilla/base';
import {
  type Change,
  type ClusterSnapshot,
  type Analysis,
  loadProfiles,
  readSnapshot,
  simulate,
  buildSnapshot,
} from '@flotilla/scheduler';
import { readManifests } from '@flotilla/cluster/manifests';
import { mostFurtherPods, simulationPicture, simulationTables } from './simulation-view.ts';
import { withClient } from '../cluster-choice/with-client.ts';
import { workloadPods } from './workload-pods.ts';

export interface SimulateOptions {
  readonly source: { readonly kubeconfig: string } | { readonly file: string };
  readonly filename: string | undefined;
  readonly namespace: string;
  readonly analyses: readonly Analysis[];
  /** The path of a KubeSchedulerConfiguration file, or undefined to use Kubernetes' defaults. */
  readonly configFile: string | undefined;
  readonly output: 'table' | 'picture' | 'json';
  readonly signal: AbortSignal;
}

export async function simulationText(options: SimulateOptions): Promise<string> {
  const { source, filename, namespace, analyses, configFile, output, signal } = options;
  const there = 'file' in source ? objectsOf(source.file) : await objectsIn(source.kubeconfig, signal);
  const coming = filename === undefined ? [] : await defaulted(filename, namespace, there);
  const snapshot = snapshotWith(there, coming);
  if ('file' in source && snapshot.caches.get(nodes.plural)?.size === 0) {
    throw new OperatingError('MANIFEST_INVALID', `${source.file} has no nodes`);
  }
  const change = await changeOf(coming, there, snapshot);
  if (!change && analyses.length === 0) {
    throw new OperatingError('MANIFEST_INVALID', `${filename} has no pods and nothing that makes pods`);
  }
  const simulation = await simulate({
    snapshot,
    change: change ?? { claims: [], replaced: [], pods: [], further: undefined },
    analyses,
    profiles: await loadProfiles(snapshot, configFile),
    randomness: seededRandomness(1),
    most: mostFurtherPods,
    signal,
  });
  if (output === 'json') return jsonText(simulation, 2);
  return (output === 'picture' ? simulationPicture : simulationTables)(simulation) || `${filename} would make no pods.`;
}

/**
 * Returns the pods that the controllers would create and delete if the manifest were applied. Returns undefined if the
 * manifest has no workload.
 */
async function changeOf(
  coming: readonly KubeObject[],
  there: readonly KubeObject[],
  { caches }: ClusterSnapshot,
): Promise<Change | undefined> {
  const cluster = {
    nodes: (caches.get(nodes.plural)?.list() ?? []) as readonly Node[],
    objects: [...there, ...coming],
  };
  const existing = ((caches.get(pods.plural)?.list() ?? []) as readonly Pod[]).filter((pod) => !isFinished(pod));
  const workloads = [];
  for (const object of coming) {
    const workload = await workloadPods(object, cluster);
    if (!workload) continue;
    const former = existing.filter((pod) => isPodOf(object, pod));
    const byName = new Map(former.map((pod) => [pod.metadata.name, pod]));
    const successors = workload.pods.map((one, i) => {
      const predecessor = byName.get(one.pod.metadata.name) ?? former[i];
      return { ...one, formerNode: predecessor?.spec.nodeName };
    });
    workloads.push({ ...workload, pods: successors, former });
  }
  if (workloads.length === 0) return undefined;
  return {
    claims: coming.filter(({ kind }) => kind === persistentVolumeClaims.kind) as PersistentVolumeClaim[],
    replaced: workloads.flatMap(({ former }) => former.map(keyOf)),
    pods: workloads.flatMap((workload) => workload.pods),
    further: workloads.findLast((workload) => workload.pods.length > 0)?.further,
  };
}

/**
 * Returns true if the pod belongs to the workload. A Deployment's pods are recognized by the name of their ReplicaSet,
 * because a snapshot may not include the ReplicaSets themselves.
 */
function isPodOf({ kind, metadata: { namespace, name } }: KubeObject, pod: Pod): boolean {
  if (pod.metadata.namespace !== namespace) return false;
  if (kind === pods.kind) return pod.metadata.name === name;
  const owner = controllerOf(pod);
  if (kind !== 'Deployment') return owner?.kind === kind && owner.name === name;
  return owner?.kind === 'ReplicaSet' && owner.name === `${name}-${pod.metadata.labels?.['pod-template-hash']}`;
}

/**
 * Builds a snapshot from the cluster's objects (`there`) and the manifest's objects (`coming`). The manifest's pods and
 * PersistentVolumeClaims are omitted, because the simulation adds them one by one.
 */
function snapshotWith(there: readonly KubeObject[], coming: readonly KubeObject[]): ClusterSnapshot {
  const ofKinds = (...kinds: readonly Kind[]) => coming.filter(({ kind }) => kinds.some((one) => one.kind === kind));
  // Mark the manifest's PersistentVolumes as Available, as the volume controller would.
  const volumes = ofKinds(persistentVolumes).map((volume) => ({ ...volume, status: { phase: 'Available' } }));
  const groups = ofKinds(podGroups).map((group) => withPriority(group as PodGroup, [...there, ...coming]));
  const apart = new Set(ofKinds(pods, persistentVolumeClaims, persistentVolumes, nodes, resourceClaims, podGroups));
  // If an object appears twice, the later one wins. The manifest's nodes, volumes and ResourceClaims come first so that existing ones
  // keep their state from the cluster. Its other objects come last and override the cluster's.
  return buildSnapshot([
    ...volumes,
    ...ofKinds(nodes, resourceClaims),
    ...there,
    ...groups,
    ...coming.filter((object) => !apart.has(object)),
  ]);
}

/** Gives a PodGroup the priority of its class or of the default class, as admission would. */
function withPriority(group: PodGroup, objects: readonly KubeObject[]): PodGroup {
  const { priorityClassName: name } = group.spec;
  const classes = objects.filter((one): one is PriorityClass => one.kind === priorityClasses.kind);
  const own = classes.findLast(({ metadata, globalDefault }) => (name ? metadata.name === name : globalDefault));
  return own ? { ...group, spec: { ...group.spec, priority: own.value } } : group;
}

const decodedKinds: readonly Kind[] = [
  pods,
  podGroups,
  deviceClasses,
  deviceTaintRules,
  resourceClaims,
  resourceClaimTemplates,
  resourceSlices,
];

/** Reads the objects of a snapshot file. Those that people write themselves are decoded and defaulted. */
const objectsOf = (file: string): readonly KubeObject[] =>
  readManifests(file).map(({ apiVersion, kind, name, object }) => {
    try {
      if (apiVersion === 'v1' && kind === nodes.kind) return nodeOf(object);
      const known = decodedKinds.find((one) => one.kind === kind && one.apiVersion === apiVersion);
      if (!known) return object as unknown as KubeObject;
      const decoded = known.resource.defaults(decodeObject(known, object).object);
      return known === pods ? { ...decoded, spec: withPodLevelDefaults((decoded as Pod).spec) } : decoded;
    } catch (cause) {
      throw new OperatingError('MANIFEST_INVALID', `${file}: ${kind} ${name}: ${errorMessageOf(cause)}`, { cause });
    }
  });

/**
 * Decodes a Node from a snapshot file, and adds the `kubernetes.io/hostname` label that a kubelet would set. Without
 * that label, pod anti-affinity would have no effect.
 */
function nodeOf(written: unknown): Node {
  const node = nodes.resource.defaults(decodeObject(nodes, written).object) as Node;
  const labels = { 'kubernetes.io/hostname': node.metadata.name, ...node.metadata.labels };
  return { ...node, metadata: { ...node.metadata, labels } };
}

const objectsIn = (kubeconfig: string, signal: AbortSignal): Promise<readonly KubeObject[]> =>
  withClient(kubeconfig, async (client) => {
    const { caches } = await readSnapshot(client, signal);
    const lists = await Promise.all(foreseeingKinds.map((kind) => client.resource(kind).list({ signal })));
    // A cluster without DeviceClasses may not serve the templates.
    if (caches.get(deviceClasses.plural)?.size)
      lists.push(await client.resource(resourceClaimTemplates).list({ signal }));
    return [...[...caches.values()].flatMap((cache) => cache.list()), ...lists.flatMap(({ items }) => items)];
  });

/**
 * Reads a manifest's objects and returns them as an API server would store them, with all defaults.
 * @throws ApiError if an object is invalid
 */
async function defaulted(file: string, fallback: string, there: readonly KubeObject[]): Promise<readonly KubeObject[]> {
  const client = createMemoryServer().client();
  return Promise.all(
    readManifests(file).flatMap(({ apiVersion, kind: type, namespace = fallback, object }) => {
      const kind = builtinKinds.byType({ apiVersion, kind: type });
      const { group } = parseApiVersion(apiVersion);
      if (!kind && builtinKinds.kinds.some((one) => one.group === group)) {
        throw new OperatingError(
          'MANIFEST_INVALID',
          `${file}: no matches for kind "${type}" in version "${apiVersion}"`,
        );
      }
      if (!kind) return [];
      const metadata = { ...(object['metadata'] as KubeObject['metadata']), ...(kind.namespaced && { namespace }) };
      return [client.resource(kind).create(withReplicas({ ...object, apiVersion, kind: type, metadata }, there))];
    }),
  );
}

const scaledKinds = ['Deployment', 'StatefulSet', 'ReplicaSet', 'ReplicationController'];

/**
 * If a workload's manifest omits `replicas`, as it does with an autoscaler, sets the field to the current number of
 * pods. Otherwise the simulation would scale the workload to the default of 1.
 */
function withReplicas(object: KubeObject & { readonly spec?: unknown }, there: readonly KubeObject[]): typeof object {
  if (!scaledKinds.includes(object.kind) || !isRecord(object.spec)) return object;
  const all = there.filter((one): one is Pod => one.kind === pods.kind);
  const replicas = all.filter((pod) => isPodOf(object, pod) && !isFinished(pod) && !isTerminating(pod)).length;
  return replicas === 0 ? object : { ...object, spec: { replicas, ...object.spec } };
}
