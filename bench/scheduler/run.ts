/**
 * Runs one scheduler benchmark workload in a new cluster that is set up as in upstream's scheduler_perf: a
 * single-member store, one API server, one scheduler, and Node objects without kubelets. All pods are created before
 * the scheduler starts. The measured time runs from the scheduler becoming leader to the last binding.
 */
import { setMaxListeners } from 'node:events';
import { dirname, join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { type Pod, pods } from '@flotilla/api';
import { type ApiClient, bindPod, createApiClient, isNotFound, loadKubeconfig } from '@flotilla/api-client';
import { until } from '@flotilla/base/test/support/until';
import { createEtcdClient } from '@flotilla/store-client';
import type { Teardown } from '#support/cluster.js';
import { type ControlPlane, type Side, startFlotilla, startKubernetes } from '../kubernetes/control-planes.ts';
import { secondsSince } from '../kubernetes/row.ts';
import { readCpuSeconds, peakRssMiB } from '../proc.ts';
import type { Changes } from './changes.ts';
import { type Clients, numbered, removeCopies, storeCopies } from './copies.ts';
import { fill } from './fill.ts';
import { startScheduler } from './scheduler-process.ts';
import { initialNamespace, measuredNamespace, buildPod, templates } from './templates.ts';
import type { Workload } from './workloads.ts';

/**
 * The API server that a benchmark run uses. kube-apiserver runs on etcd, and requires the caller to enter a private
 * network namespace first, with `enterOwnNetwork`.
 */
export type Server = 'flotilla' | 'kube-apiserver';

export interface Measured {
  /**
   * The number of measured pods that were bound. It is less than the workload's count if the time limit was reached.
   */
  readonly bound: number;
  /**
   * The throughput in pods per second over the whole measured time, including the time that the newly elected scheduler
   * spends building its node table and queue.
   */
  readonly scheduled: number;
  /** The throughput in pods per second from the first binding to the last, which is how scheduler_perf measures it. */
  readonly steady: number;
  /** The scheduler's CPU time per bound pod during the measured time, in microseconds. */
  readonly cpuMicros: number;
  /** The API server's CPU time per bound pod during the measured time, in microseconds. */
  readonly serverCpuMicros: number;
  /** The peak of the scheduler's resident memory. */
  readonly peakMiB: number;
  /**
   * The mean wall time of one scheduling decision, in microseconds. It includes time in which other processes were
   * using the CPU.
   */
  readonly decisionMicros: number;
}

/** Returns a copy of the workload with its node, pod and change counts scaled down by `scale`. */
export function resized(workload: Workload, scale: number): Workload {
  const { nodes, initial, waiting, measured, meanwhile, allocated } = workload;
  // Scale all counts by the same factor as the rounded node count, to preserve the number of pods per node. Some
  // workloads depend on the nodes being full.
  const whole = Math.max(...nodes.map(({ count }) => count));
  const [part, of] = whole === 1 ? [scale, 1] : [Math.ceil(whole * scale), whole];
  const smaller = <T extends { readonly count: number }>(set: T): T => ({
    ...set,
    count: Math.ceil((set.count * part) / of),
  });
  return {
    ...workload,
    nodes: nodes.map(smaller),
    ...(initial && { initial: initial.map(smaller) }),
    ...(waiting && { waiting: smaller(waiting) }),
    ...(meanwhile && { meanwhile: smaller(meanwhile) }),
    ...(allocated && { allocated: smaller(allocated) }),
    measured: smaller(measured),
  };
}

/**
 * Warms up the API server by binding `count` throwaway pods, so that V8 has compiled the binding code before the
 * measurement. In upstream's benchmark, the API server has already bound the initial pods at this point.
 */
async function warmUp(clients: Clients, count: number): Promise<void> {
  const [names, namespace] = [numbered('warm-up', count), measuredNamespace];
  await storeCopies(clients, pods, { names, model: (name) => buildPod(name, namespace, templates.plain) });
  const batching = clients.client.withBatchedWrites();
  const bind = (name: string) => bindPod(batching, { pod: { metadata: { namespace, name } }, node: 'none' });
  for (let first = 0; first < count; first += 200) await Promise.all(names.slice(first, first + 200).map(bind));
  await removeCopies(clients, pods, `${namespace}/warm-up-`);
}

/**
 * Watches for pods that preemption has marked for deletion and force-deletes them immediately. In a real cluster, their
 * kubelets would do this after a delay.
 */
async function buryVictims(client: ApiClient, resourceVersion: string, signal: AbortSignal): Promise<void> {
  for await (const { type, object } of client
    .resource(pods)
    .watch({ namespace: initialNamespace, resourceVersion, signal })) {
    if (type === 'DELETED' || object.metadata.deletionTimestamp === undefined) continue;
    const { namespace, name } = object.metadata;
    try {
      await client.resource(pods).delete({ namespace, name }, { gracePeriodSeconds: 0 });
    } catch (error) {
      // Ignore NotFound, because a victim can produce two watch events (its status update and its deletion) and so be
      // deleted twice here.
      if (!isNotFound(error)) throw error;
    }
  }
}

/** Makes the changes sequentially at the rate `perSecond`. A change that is behind schedule is made immediately. */
async function change(client: ApiClient, { count, perSecond, make }: Changes, signal: AbortSignal): Promise<void> {
  const startMs = performance.now();
  for (let i = 0; i < count; i++) {
    await sleep(Math.max(0, startMs + (i * 1000) / perSecond - performance.now()), undefined, { signal });
    await make(client, i);
  }
}

/** Returns a promise that rejects if `work` rejects, and otherwise never settles. */
const failureOf = (work: Promise<unknown>): Promise<never> => work.then(() => new Promise<never>(() => undefined));

/** Starts a store and an API server, and returns them with the path of a kubeconfig for the scheduler. */
async function startServer(scope: Teardown, server: Server): Promise<ControlPlane & { schedulerKubeconfig: string }> {
  if (server === 'kube-apiserver') {
    const plane = await startKubernetes(scope, { isApiServerOnly: true });
    return { ...plane, schedulerKubeconfig: plane.kubeconfig };
  }
  const plane = await startFlotilla(scope, { node: process.execPath, schedulers: 0, controllers: 0 });
  return { ...plane, schedulerKubeconfig: join(dirname(plane.kubeconfig), 'kubeconfigs/scheduler') };
}

/**
 * Starts a cluster, runs one workload against the scheduler of `side`, and returns the measurements.
 * @throws Error if the scheduler exits
 */
export async function measure(
  scope: Teardown,
  workload: Workload,
  { side, server, limitSeconds }: { readonly side: Side; readonly server: Server; readonly limitSeconds: number },
): Promise<Measured> {
  const plane = await startServer(scope, server);
  const access = await loadKubeconfig(plane.kubeconfig);
  const client = createApiClient({
    ...access,
    transport: server === 'flotilla' ? 'grpc' : 'rest',
    grpcEngine: 'builtin',
  });
  const clients = { client, store: createEtcdClient(plane.store) };
  const over = new AbortController();
  const { signal } = over;
  setMaxListeners(0, signal);
  scope.teardown(() => {
    over.abort();
    client.close();
    clients.store.close();
  });
  const { measured, meanwhile, blocked } = workload;
  await fill(clients, workload);
  await warmUp(clients, Math.min(measured.count, 5_000));
  // This list request returns only after the API server's watch cache contains all the pods.
  const { resourceVersion } = await client.resource(pods).list({ namespace: measuredNamespace, limit: 1 });

  const bound = new Set<string>();
  const rejected = new Set<string>();
  let [firstMs, lastMs] = [0, 0];
  const followBindings = async (): Promise<void> => {
    const events = client.resource(pods).watch({ namespace: measuredNamespace, resourceVersion, signal });
    for await (const { object } of events) {
      const { metadata, spec, status } = object as Pod;
      if (!metadata.name.startsWith('measured-')) continue;
      if (status?.conditions?.some(({ reason }) => reason === 'Unschedulable')) rejected.add(metadata.name);
      if ((spec.nodeName ?? '') === '') continue;
      lastMs = performance.now();
      firstMs ||= lastMs;
      if (bound.add(metadata.name).size === measured.count) return;
    }
    throw new Error(`the watch ended after ${bound.size} bindings`);
  };
  const run = async (): Promise<Measured> => {
    const scheduler = await startScheduler(scope, plane.schedulerKubeconfig, side, {
      hasGroups: [measured, workload.waiting].some((set) => set?.template.group),
    });
    if (blocked) await until('all pods are rejected', () => rejected.size === measured.count, { pauseMs: 100 });
    const startMs = blocked ? performance.now() : scheduler.leadsMs;
    const servers = plane.processes().filter(({ name }) => name.includes('apiserver'));
    const pids = [scheduler, ...servers].map(({ pid }) => pid);
    const cpuBefore = pids.map(readCpuSeconds);
    const isOver = (): boolean => bound.size === measured.count || secondsSince(startMs) > limitSeconds;
    const end = async (): Promise<void> => {
      for (; !isOver(); scheduler.assertRunning()) await sleep(20, undefined, { signal });
    };
    await Promise.race([end(), ...(meanwhile ? [failureOf(change(client, meanwhile, signal))] : [])]);
    const { size } = bound;
    const endMs = size === measured.count ? lastMs : performance.now();
    const [cpuMicros = NaN, serverCpuMicros = NaN] = pids.map(
      (pid, i) => (1e6 * (readCpuSeconds(pid) - (cpuBefore[i] ?? NaN))) / size,
    );
    const decisions = 'scheduler_scheduling_algorithm_duration_seconds';
    return {
      bound: size,
      scheduled: (1000 * size) / (endMs - startMs),
      steady: (1000 * size) / Math.max(1, endMs - firstMs),
      cpuMicros,
      serverCpuMicros,
      peakMiB: peakRssMiB(scheduler.pid),
      decisionMicros:
        (1e6 * (await scheduler.metric(`${decisions}_sum`))) / (await scheduler.metric(`${decisions}_count`)),
    };
  };
  return Promise.race([run(), failureOf(followBindings()), failureOf(buryVictims(client, resourceVersion, signal))]);
}
