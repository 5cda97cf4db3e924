/** `flotilla why` and `flotilla simulate`: the scheduler's own code, asked about a snapshot of a cluster. */
import {
  type Kind,
  type KubeObject,
  type Node,
  type PersistentVolumeClaim,
  type Pod,
  builtinKinds,
  events,
  nodes,
  persistentVolumeClaims,
  persistentVolumes,
  pods,
} from '@flotilla/api';
import { type ApiClient, createMemoryServer, keyOf } from '@flotilla/api-client';
import { foreseeingKinds } from '@flotilla/apiserver';
import { OperatingError, seededRandomness } from '@flotilla/base';
import {
  type ClusterSnapshot,
  type NodeExplanation,
  type Profile,
  amountText,
  composeProfile,
  contextOf,
  defaultConfiguration,
  explainPod,
  nominationsOf,
  planProfile,
  readConfiguration,
  readSnapshot,
  simulate,
  snapshotOf,
  tableOf,
} from '@flotilla/scheduler';
import { readinessOf } from '@flotilla/sdk';
import { readManifests } from '@flotilla/sdk/manifests';
import { textTable } from '../terminal/text-table.ts';
import { withClient } from './with-client.ts';
import { workloadPods } from './workload-pods.ts';

interface Asked {
  readonly namespace: string;
  /** A KubeSchedulerConfiguration; undefined for Kubernetes' defaults. */
  readonly configFile: string | undefined;
  readonly signal: AbortSignal;
}

/** The profile that schedules the pods of that scheduler. */
async function profileFor(
  schedulerName: string | undefined,
  snapshot: ClusterSnapshot,
  configFile: string | undefined,
): Promise<Profile> {
  const { profiles, directory } = configFile === undefined ? defaultConfiguration : await readConfiguration(configFile);
  const found = profiles.find((profile) => profile.schedulerName === (schedulerName ?? 'default-scheduler'));
  if (!found) {
    throw new OperatingError(
      'INVALID_OPTIONS',
      `the pod is for the scheduler ${schedulerName}: name its configuration with --scheduler-config`,
    );
  }
  return composeProfile(await planProfile(found, directory), contextOf(snapshot, seededRandomness(1)));
}

export async function whyPod({
  kubeconfig,
  pod: name,
  namespace,
  configFile,
  signal,
}: Asked & { readonly kubeconfig: string; readonly pod: string }): Promise<string> {
  return withClient(kubeconfig, async (client) => {
    const pod = await client.resource(pods).get({ namespace, name }, { signal });
    const snapshot = await readSnapshot(client, signal);
    const profile = await profileFor(pod.spec.schedulerName, snapshot, configFile);
    const explanations = explainPod(pod, tableOf(snapshot), profile, nominationsOf(snapshot));
    const tables = explanationTables(explanations, pod.spec.nodeName);
    return [headline(pod), '', ...tables, ...troubleOnNode(pod), ...(await warningsOf(pod, client, signal))].join('\n');
  });
}

function headline(pod: Pod): string {
  const node = pod.spec.nodeName ?? '';
  if (node !== '') return `${keyOf(pod)} is on ${node}. If it were scheduled now:`;
  const condition = pod.status?.conditions?.find(({ type }) => type === 'PodScheduled');
  return `${keyOf(pod)} has no node yet${condition?.message === undefined ? '.' : `: ${condition.message}`}`;
}

/** The last lines for a pod that has a node and is not ready: the node's own reason, such as fields that it refuses. */
function troubleOnNode(pod: Pod): readonly string[] {
  if ((pod.spec.nodeName ?? '') === '') return [];
  const readiness = readinessOf({ ...pod, kind: pods.kind });
  return readiness.state === 'ready' ? [] : ['', `The pod is not ready: ${readiness.why}`];
}

/** The latest Warning event of each reason. Some causes show nowhere else: `OnlyOneUser` explains many a crash loop. */
async function warningsOf({ metadata, spec }: Pod, client: ApiClient, signal: AbortSignal): Promise<readonly string[]> {
  if ((spec.nodeName ?? '') === '') return [];
  const fieldSelector = `involvedObject.uid=${metadata.uid},type=Warning,reason!=FailedScheduling`;
  const { items } = await client.resource(events).list({ namespace: metadata.namespace, fieldSelector, signal });
  const inOrder = items.toSorted((a, b) => (a.lastTimestamp ?? '').localeCompare(b.lastTimestamp ?? ''));
  const latest = new Map(inOrder.map(({ reason, message }) => [reason, `  ${reason}: ${message}`]));
  return latest.size === 0 ? [] : ['', 'Warnings:', ...latest.values()];
}

function explanationTables(explanations: readonly NodeExplanation[], chosen: string | undefined): readonly string[] {
  const fitting = explanations.filter((one) => one.outcome === 'fits');
  const refusing = explanations.filter((one) => one.outcome === 'rejects');
  const columns = fitting[0]?.scores.map(({ plugin, weight }) => `${plugin}×${weight}`) ?? [];
  const scores = textTable([
    ['NODE', 'TOTAL', ...columns],
    ...fitting.map(({ node, total, scores: parts }) => [
      node === chosen ? `${node} *` : node,
      String(total),
      ...parts.map(({ score }) => String(score)),
    ]),
  ]);
  const rejections = textTable([
    ['NODE', 'REFUSED BY', 'REASON'],
    ...refusing.map(({ node, rejection: { plugin, rejection } }) => {
      const missing = (rejection.shortfalls ?? []).map(amountText).join(', ');
      return [node, plugin, rejection.reasons.join(', ') + (missing === '' ? '' : ` (short by ${missing})`)];
    }),
  ]);
  return [...(fitting.length > 0 ? [scores] : []), ...(refusing.length > 0 ? [rejections] : [])];
}

interface SimulationAsked extends Asked {
  readonly source: { readonly kubeconfig: string } | { readonly file: string };
  readonly filename: string;
}

/** The upper limit for the count of further pods. */
const most = 10_000;

export async function simulateManifest(asked: SimulationAsked): Promise<string> {
  const { source, filename, namespace, configFile, signal } = asked;
  const coming = await defaulted(filename, namespace);
  const there = 'file' in source ? objectsOf(source.file) : await objectsIn(source.kubeconfig, signal);
  const claims = coming.filter(({ kind }) => kind === persistentVolumeClaims.kind) as PersistentVolumeClaim[];
  const snapshot = snapshotWith(there, coming);
  const allNodes = (snapshot.caches.get(nodes.plural)?.list() ?? []) as readonly Node[];
  const cluster = { nodes: allNodes, objects: [...there, ...coming] };
  const workloads = (await Promise.all(coming.map((object) => workloadPods(object, cluster)))).flatMap(
    (one) => one ?? [],
  );
  if (workloads.length === 0) {
    throw new OperatingError('MANIFEST_INVALID', `${filename} has no pods and nothing that makes pods`);
  }
  const wanted = workloads.flatMap((workload) => workload.pods);
  if (wanted.length === 0) return `${filename} would make no pods.`;
  const further = workloads.findLast((workload) => workload.pods.length > 0)?.further;
  const schedulers = new Set(wanted.map(({ pod }) => pod.spec.schedulerName));
  const profiles = await Promise.all([...schedulers].map((name) => profileFor(name, snapshot, configFile)));
  const result = simulate({ snapshot, claims, pods: wanted, further, profiles, randomness: seededRandomness(1), most });
  const rows = result.pods.map((one) => [one.pod, one.outcome === 'fits' ? one.node : `waits: ${one.why}`]);
  const waiting = result.pods.filter(({ outcome }) => outcome === 'waits').length;
  const count = result.more === most ? `${most} or more` : String(result.more);
  const more = further ? `, and ${count} more like the last one` : '';
  const verdict = waiting === 0 ? `All ${wanted.length} fit${more}.` : `${waiting} of ${wanted.length} would wait.`;
  return `${textTable([['POD', 'NODE'], ...rows])}\n\n${verdict}`;
}

/** The cluster with the objects of a manifest, except its pods and claims: the simulation adds those one by one. */
function snapshotWith(there: readonly KubeObject[], coming: readonly KubeObject[]): ClusterSnapshot {
  const ofKinds = (...kinds: readonly Kind[]) => coming.filter(({ kind }) => kinds.some((one) => one.kind === kind));
  // The volume controller makes a new volume available.
  const volumes = ofKinds(persistentVolumes).map((volume) => ({ ...volume, status: { phase: 'Available' } }));
  const apart = new Set(ofKinds(pods, persistentVolumeClaims, persistentVolumes, nodes));
  // The later version of an object counts. Nodes and volumes that exist keep the state that they have in the cluster.
  return snapshotOf([...volumes, ...ofKinds(nodes), ...there, ...coming.filter((object) => !apart.has(object))]);
}

const objectsOf = (file: string): readonly KubeObject[] =>
  // The snapshot holds what an API server gave out.
  readManifests(file).map(({ object }) => object as unknown as KubeObject);

const objectsIn = (kubeconfig: string, signal: AbortSignal): Promise<readonly KubeObject[]> =>
  withClient(kubeconfig, async (client) => {
    const { caches } = await readSnapshot(client, signal);
    const lists = await Promise.all(foreseeingKinds.map((kind) => client.resource(kind).list({ signal })));
    return [...[...caches.values()].flatMap((cache) => cache.list()), ...lists.flatMap(({ items }) => items)];
  });

/** The objects of a manifest as an API server would store them, with all defaults. @throws ApiError for invalid ones */
async function defaulted(file: string, fallback: string): Promise<readonly KubeObject[]> {
  const client = createMemoryServer().client();
  return Promise.all(
    readManifests(file).flatMap(({ apiVersion, kind: type, namespace = fallback, object }) => {
      const kind = builtinKinds.byType({ apiVersion, kind: type });
      if (!kind) return [];
      const metadata = { ...(object['metadata'] as KubeObject['metadata']), ...(kind.namespaced && { namespace }) };
      return [client.resource(kind).create({ ...object, apiVersion, kind: type, metadata } as KubeObject)];
    }),
  );
}
