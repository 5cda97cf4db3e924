/**
 * Generates the load that is applied, over REST, to both Flotilla and Kubernetes: simulated nodes, and workloads whose
 * Ready pods are counted.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { type Deployment, type KubeObject, type Node, type PodTemplateSpec, nodes as nodeKind } from '@flotilla/api';
import {
  type ApiClient,
  type ChangeHandlers,
  type ResourceType,
  createApiClient,
  createInformer,
  isAlreadyExists,
  keyOf,
  loadKubeconfig,
} from '@flotilla/api-client';
import { createTaskGroup } from '@flotilla/base';
import { createEtcdClient, prefixRange } from '@flotilla/store-client';
import { type Teardown, flotillaCommand } from '#support/cluster.js';
import { type ControlPlane, type Program, startProgram } from './control-planes.ts';
import { type Turn, reach } from './row.ts';
import type { Process } from './usage.ts';

export async function connect(scope: Teardown, { kubeconfig }: ControlPlane): Promise<ApiClient> {
  const api = createApiClient({ ...(await loadKubeconfig(kubeconfig)), transport: 'rest', timeoutMs: 60_000 });
  scope.teardown(() => api.close());
  return api;
}

/** Runs an informer for `type` that calls `handlers` on each change, until `scope` is torn down. */
function follow<T extends KubeObject>(
  { scope, api }: { readonly scope: Teardown; readonly api: ApiClient },
  type: ResourceType<T>,
  handlers: ChangeHandlers<T>,
): void {
  const group = createTaskGroup();
  scope.teardown(() => group.close());
  const informer = createInformer(api, type);
  informer.onChange(handlers);
  informer.start(group);
}

export interface Nodes {
  /**
   * Starts the node simulator with `count` nodes, or restarts it with that number if it is already running.
   * @throws Error if the nodes do not all become schedulable within the time limit
   */
  growTo(count: number): Promise<void>;
  process(): Process;
  /** The names of all nodes that were observed not Ready at any time. */
  readonly notReady: ReadonlySet<string>;
}

export function simulateNodes(turn: Turn, api: ApiClient, { kubeconfig }: ControlPlane): Nodes {
  const [untainted, notReady] = [new Set<string>(), new Set<string>()];
  const seen = ({ metadata: { name }, spec, status }: Node): void => {
    if ((spec.taints ?? []).length === 0) untainted.add(name);
    if (status?.conditions?.find(({ type }) => type === 'Ready')?.status !== 'True') notReady.add(name);
  };
  follow({ scope: turn.scope, api }, nodeKind, { added: seen, updated: (_, node) => seen(node) });
  let simulator: Program | undefined;
  return {
    notReady,
    process: () => ({ name: 'simulated nodes', pid: simulator?.pid ?? 0, isLoad: true }),
    async growTo(total) {
      await simulator?.stop();
      const flags = [`--kubeconfig=${kubeconfig}`, `--simulate=${total}`, '--api-transport=rest'];
      simulator = startProgram(turn.scope, [process.execPath, flotillaCommand, 'nodes', ...flags]);
      const isUp = await reach(turn, { what: 'nodes take pods', count: () => untainted.size, total, seconds: 180 });
      simulator.assertRunning();
      if (!isUp) throw new Error('the nodes did not come up');
    },
  };
}

interface Workload extends KubeObject {
  readonly status?: Partial<Record<'readyReplicas' | 'numberReady' | 'ready', number | undefined>> | undefined;
}

export interface ReadyPods {
  readonly count: () => number;
  /**
   * The number of Ready pods of each workload and the time at which that number last changed, keyed by
   * `namespace/name`.
   */
  readonly byWorkload: ReadonlyMap<string, { readonly ready: number; readonly sinceMs: number }>;
}

/** Counts Ready pods as their workloads report them, which is what `kubectl rollout status` waits for. */
export function followReadyPods(scope: Teardown, api: ApiClient, types: readonly ResourceType[]): ReadyPods {
  const byWorkload = new Map<string, { readonly ready: number; readonly sinceMs: number }>();
  let count = 0;
  const seen = (workload: Workload): void => {
    const { readyReplicas, numberReady, ready: ofJob } = workload.status ?? {};
    const ready = readyReplicas ?? numberReady ?? ofJob ?? 0;
    const change = ready - (byWorkload.get(keyOf(workload))?.ready ?? 0);
    if (change !== 0) byWorkload.set(keyOf(workload), { ready, sinceMs: performance.now() });
    count += change;
  };
  for (const type of types) follow<Workload>({ scope, api }, type, { added: seen, updated: (_, one) => seen(one) });
  return { count: () => count, byWorkload };
}

export function buildPodTemplate(name: string): PodTemplateSpec & { spec: object } {
  const resources = { requests: { cpu: '10m', memory: '10Mi' } };
  return {
    metadata: { labels: { app: name } },
    spec: { containers: [{ name: 'main', image: 'registry.example/pause:3.10', resources }] },
  };
}

export function buildDeployment(metadata: { namespace: string; name: string }, replicas: number): Deployment {
  const { name } = metadata;
  const spec = { replicas, selector: { matchLabels: { app: name } }, strategy: {}, template: buildPodTemplate(name) };
  return { apiVersion: 'apps/v1', kind: 'Deployment', metadata, spec };
}

/** Calls `call` for each item in order, with up to 20 calls in flight. */
export async function callAll<T>(items: readonly T[], call: (item: T) => Promise<unknown>): Promise<void> {
  const rest = items.values();
  const work = async (): Promise<void> => {
    for (const item of rest) await call(item);
  };
  await Promise.all(Array.from({ length: 20 }, work));
}

/**
 * Calls `create`, making up to five attempts because an overloaded API server may time out. Each retry increments the
 * `retries` figure.
 */
export async function withRetries(
  { sample: { figures } }: Turn<'retries'>,
  create: () => Promise<unknown>,
): Promise<void> {
  figures.retries ??= 0;
  for (let tries = 1; ; tries++) {
    try {
      return void (await create());
    } catch (error) {
      if (tries > 1 && isAlreadyExists(error)) return;
      if (tries === 5) throw error;
      figures.retries++;
      await sleep(1_000);
    }
  }
}

/**
 * Returns a function that counts the stored Events. It queries the store directly, because a list request would cost
 * Flotilla's API server and kube-apiserver different amounts of CPU time and memory.
 */
export function createEventCounter(scope: Teardown, plane: ControlPlane): () => Promise<number> {
  const store = createEtcdClient(plane.store);
  scope.teardown(() => store.close());
  return async () => (await store.kv.range({ ...prefixRange('/registry/events/'), countOnly: true })).count;
}
