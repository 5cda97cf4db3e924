/**
 * The load test. It grows one cluster to 5,000 nodes and then to 150,000 pods, and samples the idle resource use at
 * several sizes. At the final size, or the size reached within the time limit, it checks Kubernetes' scalability SLOs
 * and then kills three control plane processes at the same time.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { deployments, leases, namespaces, nodes, pods } from '@flotilla/api';
import { type ApiClient, isExpired, keyOf } from '@flotilla/api-client';
import { errorMessageOf } from '@flotilla/base';
import { createEtcdClient } from '@flotilla/store-client';
import type { Cluster } from '#support/cluster.js';
import { Connection } from '../api/connection.ts';
import { checked } from '../api/load.ts';
import { untilWhole } from '../members.ts';
import { memoryOfRunning } from '../proc.ts';
import { type ControlPlane, readConnectionOptions, startFlotilla } from './control-planes.ts';
import { type Planned, planNamespaceContent, planDaemonSet, planPlainDeployment, workloadTypes } from './load-shape.ts';
import { type Row, type Turn, atLeast, atMost, reach, secondsSince } from './row.ts';
import { startMeter } from './usage.ts';
import {
  type Nodes,
  type ReadyPods,
  callAll,
  connect,
  followReadyPods,
  simulateNodes,
  withRetries,
} from './workloads.ts';

const quantities = {
  pods: { title: 'Ready pods', goal: atLeast(150_000) },
  rate: { title: 'pods a second on the way' },
  retries: { title: 'creates that the client retried on the way' },
  call: { title: 'a call on one object, p99 of the slowest verb, s', goal: atMost(1) },
  list: { title: "a list of a namespace's pods, p99, s", goal: atMost(30) },
  listAll: { title: 'a list of all pods, s', goal: atMost(30) },
  start: { title: 'a pod start, p99, s', goal: atMost(5) },
  peak: { title: 'peak memory, MiB', goal: atMost(4096) },
  notReady: { title: 'nodes that turned NotReady', goal: atMost(0) },
  evicted: { title: 'after the kills: pods evicted', goal: atMost(0) },
  twice: { title: 'after the kills: pods made twice', goal: atMost(0) },
  failedAfter: { title: 'after the kills: failed calls' },
  callAfter: { title: 'after the kills: a call on one object, p99, s' },
  startAfter: { title: 'after the kills: a pod start, p99, s' },
  crashes: { title: 'other restarts of components', goal: atMost(0) },
};

interface Test extends Turn<keyof typeof quantities> {
  readonly plane: ControlPlane & { readonly cluster: Cluster };
  readonly api: ApiClient;
  readonly simulator: Nodes;
  readonly ready: ReadyPods;
  /** The desired number of pods of each existing workload, keyed by `namespace/name`. */
  readonly wanted: Map<string, number>;
}

export const load: Row<keyof typeof quantities> = {
  runs: 1,
  peer: undefined,
  quantities,
  async run(turn) {
    const { scope, side, sample } = turn;
    const shape = { members: 3, apiServers: 2, controllers: 2 };
    const plane = await startFlotilla(scope, { ...shape, node: side.node ?? process.execPath });
    const api = await connect(scope, plane);
    const [simulator, ready] = [simulateNodes(turn, api, plane), followReadyPods(scope, api, workloadTypes)];
    const test: Test = { ...turn, plane, api, simulator, ready, wanted: new Map() };
    const sampler = setInterval(() => samplePss(test), 10_000);
    scope.teardown(() => clearInterval(sampler));

    for (const count of [100, 1_000, 2_500, 5_000].map(turn.scaled)) {
      await simulator.growTo(count);
      await sampleRest(test, count);
    }
    await growPods(test);
    await measureObjectives(test);
    await measureKills(test);
    sample.figures.listAll = await timeList(test, '/api/v1/pods');
    samplePss(test);
    sample.figures.crashes = plane.cluster.running().processes.reduce((sum, { restarts }) => sum + restarts, -3);
  },
};

function samplePss({ plane, sample: { figures, usage } }: Test): number {
  const each = plane.processes().map(({ name, pid }) => ({ name, pssMiB: memoryOfRunning(pid)?.pssMiB ?? 0 }));
  const pssMiB = each.reduce((sum, one) => sum + one.pssMiB, 0);
  if (pssMiB > (figures.peak ?? 0)) usage['at the peak'] = each.map((one) => ({ ...one, cpuSeconds: 0 }));
  figures.peak = Math.max(figures.peak ?? 0, pssMiB);
  return pssMiB;
}

/**
 * Records the CPU and memory use of the idle cluster. It waits one node Lease renewal period for the cluster to settle,
 * and measures during the next period.
 */
async function sampleRest(test: Test, nodeCount: number): Promise<void> {
  const { plane, simulator, ready, sample, scaled, say } = test;
  await sleep(scaled(10_000));
  const meter = startMeter([...plane.processes(), simulator.process()]);
  await sleep(scaled(10_000));
  const { cpuSeconds, seconds, processes } = meter();
  const [cpuPercent, pssMiB] = [(100 * cpuSeconds) / seconds, samplePss(test)];
  sample.curve.push({ nodes: nodeCount, pods: ready.count(), cpuPercent, pssMiB, processes });
  sample.usage['10 s at rest'] = processes;
  say(`${nodeCount} nodes, ${ready.count()} pods: ${cpuPercent.toFixed(0)} % of a core, ${pssMiB.toFixed(0)} MiB`);
}

function createNamespace(test: Test, name: string): Promise<void> {
  const namespace = { apiVersion: 'v1', kind: 'Namespace', metadata: { name }, spec: {} } as const;
  return withRetries(test, () => test.api.resource(namespaces).create(namespace));
}

function create({ api, wanted }: Test, { type, object, pods: count }: Planned): Promise<unknown> {
  if (count > 0) wanted.set(keyOf(object), count);
  return api.resource(type).create(object);
}

/**
 * Creates the workloads one namespace at a time. It starts on the next namespace when at most 1,500 of the pods
 * requested so far are not yet Ready.
 */
async function growPods(test: Test): Promise<void> {
  const { ready, wanted, sample, scaled, limitSeconds = 1_500 } = test;
  const total = (): number => [...wanted.values()].reduce((sum, count) => sum + count, 0);
  const untilReady = (count: number): Promise<boolean> =>
    reach(test, { what: 'pods are Ready', count: ready.count, total: count, seconds: 90 });
  let [filled, seconds] = [0, 0];
  await create(test, planDaemonSet({ namespace: 'default', name: 'daemon' }, scaled(5_000)));
  for (const step of new Set([10, 25, 50].map(scaled))) {
    const startMs = performance.now();
    while (filled < step && seconds + secondsSince(startMs) < limitSeconds && (await untilReady(total() - 1_500))) {
      const namespace = `load-${filled++}`;
      await createNamespace(test, namespace);
      await callAll(planNamespaceContent(namespace), (one) => withRetries(test, () => create(test, one)));
      test.say(`${namespace} is filled; ${ready.count()} pods are Ready`);
    }
    await untilReady(total());
    seconds += secondsSince(startMs);
    Object.assign(sample.figures, { pods: ready.count(), rate: ready.count() / seconds });
    await sampleRest(test, scaled(5_000));
    if (filled < step || seconds > limitSeconds) break;
  }
  if (filled < scaled(50)) sample.problems.push(`out of time: ${filled} namespaces are filled`);
}

const p99 = (values: readonly number[]): number =>
  values.toSorted((a, b) => a - b)[Math.ceil(0.99 * values.length) - 1] ?? NaN;

/**
 * Generates 20 writes per second and returns their p99 latencies and failures. Each second it creates ten single-pod
 * Deployments, and deletes each one as soon as it reports its pod Ready. The time from creation to Ready is recorded as
 * pod startup latency. It also reads ten Nodes per second.
 */
async function churn(test: Test, { name: prefix, seconds }: { readonly name: string; readonly seconds: number }) {
  const { api, ready, wanted, scaled } = test;
  const times: Record<'create' | 'delete' | 'get' | 'start', number[]> = { create: [], delete: [], get: [], start: [] };
  const failures: string[] = [];
  const timed = async (what: keyof typeof times, work: () => Promise<unknown>): Promise<void> => {
    const startMs = performance.now();
    await work().finally(() => times[what].push(secondsSince(startMs)));
  };
  const cycle = async (index: number): Promise<void> => {
    const at = { namespace: 'churn', name: `${prefix}-${index}` };
    const [key, startMs] = [`churn/${at.name}`, performance.now()];
    await timed('create', () => create(test, planPlainDeployment(at, 1)));
    while (!ready.byWorkload.has(key) && secondsSince(startMs) < 60) await sleep(50);
    times.start.push(secondsSince(startMs));
    wanted.delete(key);
    await timed('delete', () => api.resource(deployments).delete(at));
  };
  const read = (index: number): Promise<void> =>
    timed('get', () => api.resource(nodes).get({ name: `simulated-${index % scaled(5_000)}` }));
  const ticks = Array.from({ length: scaled(10 * seconds) }, async (_, index) => {
    await sleep(100 * index);
    for (const outcome of await Promise.allSettled([cycle(index), read(index)])) {
      if (outcome.status === 'rejected') failures.push(errorMessageOf(outcome.reason));
    }
  });
  await Promise.all(ticks);
  return { call: Math.max(...[times.create, times.delete, times.get].map(p99)), start: p99(times.start), failures };
}

/**
 * Times one unpaginated list request, without parsing the response.
 * @returns the duration in seconds, or Infinity if the request fails, which is also recorded in `sample.problems`
 */
async function timeList({ plane, sample }: Test, path: string): Promise<number> {
  const connection = await Connection.open(await readConnectionOptions(plane.kubeconfig));
  const startMs = performance.now();
  const limit = setTimeout(() => connection.abort(new Error('no answer in 60 s')), 60_000);
  try {
    await checked(connection.send('GET', path));
    return secondsSince(startMs);
  } catch (error) {
    sample.problems.push(`${path} was not listed: ${errorMessageOf(error)}`);
    return Infinity;
  } finally {
    clearTimeout(limit);
    connection.close();
  }
}

async function measureObjectives(test: Test): Promise<void> {
  const { sample, scaled, say } = test;
  say('20 changes a second');
  await createNamespace(test, 'churn');
  const lists = Array.from({ length: scaled(10) }, async (_, index) => {
    await sleep(5_000 * index);
    return timeList(test, '/api/v1/namespaces/load-0/pods');
  });
  const [{ call, start, failures }, ...listSeconds] = await Promise.all([
    churn(test, { name: 'steady', seconds: 50 }),
    ...lists,
  ]);
  Object.assign(sample.figures, { call, start, list: p99(listSeconds) });
  if (failures.length > 0) sample.problems.push(`${failures.length} calls failed before the kills: ${failures[0]}`);
}

/**
 * Kills the store's leader, one API server and the leading controller manager while the controllers are creating the
 * pods of a large Deployment. It then records latencies, evictions and duplicate pods.
 */
async function measureKills(test: Test): Promise<void> {
  const { plane, api, simulator, ready, sample, say } = test;
  const store = createEtcdClient(plane.cluster.store);
  const leader = await untilWhole(store).finally(() => store.close());
  const { spec } = await api.resource(leases).get({ namespace: 'kube-system', name: 'kube-controller-manager' });
  const victims = [`store-${leader + 1}`, 'apiserver-1', spec?.holderIdentity ?? ''];

  const history = await followPods(test);
  await create(test, planPlainDeployment({ namespace: 'churn', name: 'big' }, 250));
  await reach(test, { what: 'pods exist', count: () => history.made.get('churn/big') ?? 0, total: 1, seconds: 30 });
  for (const name of victims) plane.cluster.kill(name);
  say(`killed ${victims.join(', ')}`);
  // Run for 75 s, which is longer than the leader election lease (15 s) plus the node grace period (50 s), so that any
  // resulting evictions are observed.
  const { call, start, failures } = await churn(test, { name: 'after', seconds: 75 });
  const count = (): number => ready.byWorkload.get('churn/big')?.ready ?? 0;
  await reach(test, { what: 'pods of the big Deployment are Ready', count, total: 250, seconds: 60 });
  Object.assign(sample.figures, { callAfter: call, startAfter: start, failedAfter: failures.length });
  for (const failure of new Set(failures)) sample.problems.push(`a call failed after the kills: ${failure}`);
  sample.figures.notReady = simulator.notReady.size;
  if (history.gap === undefined) Object.assign(sample.figures, { evicted: history.evicted.size, twice: history.twice });
  else sample.problems.push(`the watch of pods has a gap: ${history.gap}`);
}

interface PodHistory {
  /** The number of pods created since the watch started, keyed by the workload's `namespace/name`. */
  readonly made: Map<string, number>;
  /** The number of duplicate pods: pods created beyond the number that their workload was missing. */
  twice: number;
  /** The UIDs of pods that were deleted although their workload still exists. */
  readonly evicted: Set<string | undefined>;
  gap?: string;
}

/**
 * Starts watching all pods and returns a history that is updated as events arrive. The watch reconnects if its API
 * server is killed.
 */
async function followPods({ scope, api, ready, wanted }: Test): Promise<PodHistory> {
  const history: PodHistory = { made: new Map(), twice: 0, evicted: new Set() };
  const before = new Map(ready.byWorkload);
  let { resourceVersion } = await api.resource(pods).list({ namespace: 'churn', limit: 1 });
  const over = new AbortController();
  scope.teardown(() => over.abort());
  const watch = async (): Promise<void> => {
    const options = { resourceVersion, allowWatchBookmarks: true, signal: over.signal };
    for await (const { type, object } of api.resource(pods).watch(options)) {
      const { namespace, labels, uid, deletionTimestamp } = object.metadata;
      resourceVersion = object.metadata.resourceVersion ?? resourceVersion;
      const key = `${namespace}/${labels?.['app']}`;
      const count = wanted.get(key);
      if (count === undefined) continue;
      if (type === 'DELETED' || deletionTimestamp !== undefined) history.evicted.add(uid);
      if (type !== 'ADDED') continue;
      const made = (history.made.get(key) ?? 0) + 1;
      history.made.set(key, made);
      if (made + (before.get(key)?.ready ?? 0) > count) history.twice++;
    }
  };
  const keepWatching = async (): Promise<void> => {
    while (!over.signal.aborted && history.gap === undefined) {
      await watch().catch((error: unknown) => isExpired(error) && (history.gap = errorMessageOf(error)));
      await sleep(100);
    }
  };
  void keepWatching();
  return history;
}
