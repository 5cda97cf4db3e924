/**
 * A cluster as it was at one moment, for questions to the scheduler that need no scheduler to run: read from an API server, or
 * made of any list of objects, such as `kubectl get nodes,pods -A -o yaml` writes it.
 */
import { setMaxListeners } from 'node:events';
import {
  type Kind,
  type KubeObject,
  type Node,
  type Pod,
  isFinished,
  isTerminating,
  namespaces,
  nodes as nodeKind,
  parseApiVersion,
  pods as podKind,
} from '@flotilla/api';
import { type ApiClient, type Indexer, createIndexer, keyOf } from '@flotilla/api-client';
import { type Randomness, createManualClock, silentLogger, systemRandomness } from '@flotilla/base';
import { Nominations } from '../framework/nominations.ts';
import type { PluginContext } from '../framework/plugin.ts';
import { schedulingKinds } from '../framework/scheduling-kinds.ts';
import { NodeTable } from '../nodes/node-table.ts';

export interface ClusterSnapshot {
  /** The objects of a kind by plural; only kinds that scheduling reads. */
  readonly caches: ReadonlyMap<string, Indexer<KubeObject>>;
}

/** Objects of other kinds are ignored. */
export function buildSnapshot(objects: Iterable<KubeObject>): ClusterSnapshot {
  const caches = new Map(schedulingKinds.map(({ plural }) => [plural, createIndexer<KubeObject>({})]));
  for (const object of objects) {
    const { group } = parseApiVersion(object.apiVersion);
    const kind = schedulingKinds.find((one) => one.kind === object.kind && one.group === group);
    if (kind) caches.get(kind.plural)?.put(object);
  }
  return { caches };
}

/** @throws ApiError when the caller may not list one of the kinds */
export async function readSnapshot(client: ApiClient, signal?: AbortSignal): Promise<ClusterSnapshot> {
  // Every kind is listed at the same time.
  if (signal) setMaxListeners(0, signal);
  const list = async (kind: Kind): Promise<readonly KubeObject[]> =>
    (await client.resource(kind).list({ ...(signal && { signal }) })).items;
  return buildSnapshot((await Promise.all(schedulingKinds.map(list))).flat());
}

/** All nodes, with the pods accounted to them. */
export function buildNodeTable({ caches }: ClusterSnapshot): NodeTable {
  const table = new NodeTable();
  // Each cache holds only objects of its own kind.
  for (const node of caches.get(nodeKind.plural)?.list() ?? []) table.putNode(node as Node);
  for (const pod of (caches.get(podKind.plural)?.list() ?? []) as readonly Pod[]) {
    const node = pod.spec.nodeName ?? '';
    if (node !== '' && !isFinished(pod)) table.putPod(keyOf(pod), pod, node);
  }
  return table;
}

/** The nominated nodes of pending pods. */
export function collectNominations({ caches }: ClusterSnapshot): Nominations {
  const nominations = new Nominations();
  for (const pod of (caches.get(podKind.plural)?.list() ?? []) as readonly Pod[]) {
    const node = pod.status?.nominatedNodeName ?? '';
    const isWaiting = (pod.spec.nodeName ?? '') === '' && !isFinished(pod) && !isTerminating(pod);
    if (isWaiting && node !== '') nominations.put(keyOf(pod), pod, node);
  }
  return nominations;
}

const client = new Proxy({} as ApiClient, {
  get: () => {
    throw new Error('a cluster snapshot is read-only');
  },
});

/** A context whose plugins can decide, but not act. */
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
