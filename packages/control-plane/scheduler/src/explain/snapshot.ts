/**
 * A snapshot holds a cluster's objects at one point in time, so that scheduling can be explained or simulated without a
 * running scheduler. It is read from an API server or built from a list of objects, such as the output of
 * `kubectl get nodes,pods -A -o yaml`.
 */
import { setMaxListeners } from 'node:events';
import {
  type Kind,
  type KubeObject,
  type Pod,
  deviceClasses,
  deviceTaintRules,
  podGroups,
  resourceClaims,
  resourceSlices,
  isFinished,
  isTerminating,
  namespaces,
  nodes as nodeKind,
  parseApiVersion,
  pods as podKind,
} from '@flotilla/api';
import {
  type ApiClient,
  type Indexer,
  type ResourceType,
  createIndexer,
  isForbidden,
  isNotFound,
  keyOf,
} from '@flotilla/api-client';
import { type Randomness, createManualClock, silentLogger, systemRandomness } from '@flotilla/base';
import type { DevicePlan } from '../nodes/device-table.ts';
import { computePodRequests } from '../nodes/pod-requests.ts';
import { Nominations, priorityOf } from '../framework/nominations.ts';
import type { PluginContext } from '../framework/plugin.ts';
import { optionalKinds, schedulingKinds } from '../framework/scheduling-kinds.ts';
import { NodeTable } from '../nodes/node-table.ts';

export interface ClusterSnapshot {
  /** One cache for each kind that scheduling reads, keyed by the plural resource name. */
  readonly caches: ReadonlyMap<string, Indexer<KubeObject>>;
}

/** Builds a snapshot from a list of objects. Objects of kinds that scheduling does not read are ignored. */
export function buildSnapshot(objects: Iterable<KubeObject>): ClusterSnapshot {
  const caches = new Map(schedulingKinds.map(({ plural }) => [plural, createIndexer<KubeObject>({})]));
  for (const object of objects) {
    const { group } = parseApiVersion(object.apiVersion);
    const kind = schedulingKinds.find((one) => one.kind === object.kind && one.group === group);
    if (kind) caches.get(kind.plural)?.put(object);
  }
  return { caches };
}

/**
 * Builds a snapshot by listing every kind that scheduling reads from the API server.
 * @throws ApiError if the caller is not allowed to list one of the kinds
 */
export async function readSnapshot(client: ApiClient, signal?: AbortSignal): Promise<ClusterSnapshot> {
  // All kinds are listed concurrently and each request adds an abort listener, so lift the limit on the number of
  // listeners.
  if (signal) setMaxListeners(0, signal);
  const list = async (kind: Kind): Promise<readonly KubeObject[]> => {
    try {
      return (await client.resource(kind).list({ ...(signal && { signal }) })).items;
    } catch (error) {
      if (optionalKinds.includes(kind) && (isNotFound(error) || isForbidden(error))) return [];
      throw error;
    }
  };
  return buildSnapshot((await Promise.all(schedulingKinds.map(list))).flat());
}

/** Returns the snapshot's objects of one kind. The cast is safe because each cache holds only objects of its own kind. */
export const objectsOf = <T extends KubeObject>(
  { caches }: ClusterSnapshot,
  { plural }: ResourceType<T>,
): readonly T[] => (caches.get(plural)?.list() ?? []) as readonly T[];

/**
 * Builds a node table with the snapshot's PodGroups, DeviceClasses, taint rules and claims, but without nodes, pods and
 * slices. Taking a pod out of the table frees its devices.
 */
export function buildEmptyTable(snapshot: ClusterSnapshot): NodeTable {
  const table = new NodeTable();
  const { inventory, ledger } = table.devices;
  ledger.followPods(true);
  for (const group of objectsOf(snapshot, podGroups)) table.groups.byKey.set(keyOf(group), group);
  if (table.groups.byKey.size > 0) for (const pod of objectsOf(snapshot, podKind)) table.groups.noteOutcome(pod);
  for (const one of objectsOf(snapshot, deviceClasses)) inventory.setClass(one.metadata.name, one);
  for (const rule of objectsOf(snapshot, deviceTaintRules)) inventory.setRule(rule.metadata.name, rule);
  for (const claim of objectsOf(snapshot, resourceClaims)) ledger.put(claim);
  return table;
}

/** Builds a node table from the snapshot's nodes and devices, and the unfinished pods that are bound to the nodes. */
export function buildNodeTable(snapshot: ClusterSnapshot): NodeTable {
  const table = buildEmptyTable(snapshot);
  for (const node of objectsOf(snapshot, nodeKind)) table.putNode(node);
  for (const slice of objectsOf(snapshot, resourceSlices)) table.devices.inventory.putSlice(slice);
  for (const pod of objectsOf(snapshot, podKind)) {
    const node = pod.spec.nodeName ?? '';
    if (node !== '' && !isFinished(pod)) table.putPod(keyOf(pod), pod, node);
  }
  return table;
}

/** Collects the `status.nominatedNodeName` of every pending pod in the snapshot. */
export function collectNominations(snapshot: ClusterSnapshot): Nominations {
  const nominations = new Nominations();
  const nominated = objectsOf(snapshot, podKind)
    .filter((pod) => pod.status?.nominatedNodeName && !pod.spec.nodeName && !isFinished(pod) && !isTerminating(pod))
    .toSorted((a, b) => priorityOf(b) - priorityOf(a));
  const nodes = nominated.length > 0 && objectsOf(snapshot, resourceSlices).length > 0 && buildNodeTable(snapshot);
  if (nodes) nodes.devices.ledger.followPods(true);
  for (const pod of nominated) {
    const node = pod.status?.nominatedNodeName ?? '';
    nominations.put(keyOf(pod), pod, node, nodes ? takeAwaitedDevices(pod, node, nodes) : undefined);
  }
  return nominations;
}

/**
 * Estimates the devices that a nominated pod waits for, because its status doesn't name them. It changes `nodes`: pods
 * of lower priority leave until the devices suffice, and then the pod takes them.
 */
function takeAwaitedDevices(pod: Pod, node: string, nodes: NodeTable): DevicePlan | undefined {
  const row = nodes.rowOf(node);
  if (row === undefined) return undefined;
  const lower = [...nodes.podsOn(row)]
    .filter((place) => priorityOf(place.pod) < priorityOf(pod))
    .sort((a, b) => priorityOf(a.pod) - priorityOf(b.pod));
  let devices = nodes.devices.plan(pod, nodes.node(row));
  for (const place of lower) {
    if (devices?.isComplete !== false) break;
    nodes.remove(place);
    devices = nodes.devices.plan(pod, nodes.node(row));
  }
  if (devices) nodes.add({ key: keyOf(pod), pod, row, requests: computePodRequests(pod), devices });
  return devices;
}

const client = new Proxy({} as ApiClient, {
  get: () => {
    throw new Error('a cluster snapshot is read-only');
  },
});

/**
 * Creates a plugin context that reads from the snapshot and has no side effects: any use of its API client throws, and
 * Events are discarded.
 */
export function createReadOnlyContext(
  { caches }: ClusterSnapshot,
  randomness: Randomness = systemRandomness,
): PluginContext {
  const cache = (plural: string): Indexer<KubeObject> => caches.get(plural) ?? createIndexer({});
  return {
    client,
    cache: ({ plural }) => cache(plural) as never,
    namespaces: {
      names: () => cache(namespaces.plural).list().map(keyOf),
      labelsOf: (name) => cache(namespaces.plural).get(name)?.metadata.labels,
    },
    recorder: { record: () => undefined, flush: () => Promise.resolve(), close: () => undefined },
    clock: createManualClock(),
    randomness,
    logger: silentLogger,
  };
}
