/**
 * One workload on a cluster of its own, as upstream has it: a store of one member, one API server, one scheduler, and nodes that exist as
 * objects. All pods are there before the scheduler starts. The clock runs from the moment when the scheduler leads to the last binding.
 */
import { setMaxListeners } from 'node:events';
import { dirname, join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { type Pod, pods } from '@flotilla/api';
import { type ApiClient, bindPod, createApiClient, isNotFound, loadKubeconfig } from '@flotilla/api-client';
import { createEtcdClient } from '@flotilla/etcd-client';
import type { Teardown } from '#e2e/support/cluster.js';
import { until } from '#e2e/support/until.js';
import { type ControlPlane, type Side, startFlotilla, startKubernetes } from '../kubernetes/control-planes.ts';
import { secondsSince } from '../kubernetes/row.ts';
import { readCpuSeconds, peakRssMiB } from '../proc.ts';
import type { Changes } from './changes.ts';
import { type Clients, numbered, removeCopies, storeCopies } from './copies.ts';
import { fill } from './fill.ts';
import { startScheduler } from './scheduler-process.ts';
import { initialNamespace, measuredNamespace, buildPod, templates } from './templates.ts';
import type { Workload } from './workloads.ts';

/** The API server of a run. kube-apiserver runs on etcd, and needs `enterOwnNetwork`. */
export type Server = 'flotilla' | 'kube-apiserver';

export interface Measured {
  /** Fewer than the measured pods if time ran out. */
  readonly bound: number;
  /** Pods a second. The time in which the new leader builds its node table and its queue counts too. */
  readonly scheduled: number;
  /** Pods a second from the first binding to the last, as upstream counts. */
  readonly steady: number;
  /** CPU time of the scheduler for a pod while the clock runs, microseconds. */
  readonly cpuMicros: number;
  /** The same of the API server. */
  readonly serverCpuMicros: number;
  /** The peak of the scheduler's resident memory. */
  readonly peakMiB: number;
  /** The mean time of a decision, including the time in which other processes had the CPU. */
  readonly decisionMicros: number;
}

/** Makes every count smaller. */
export function resized(workload: Workload, scale: number): Workload {
  const { nodes, initial, waiting, measured, meanwhile } = workload;
  // The number of pods for each node stays the same: some rows need nodes that are full.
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
    measured: smaller(measured),
  };
}

/** An API server that has bound nothing yet runs code that is not compiled. Upstream's has bound the initial pods by now. */
async function warmUp(clients: Clients, count: number): Promise<void> {
  const [names, namespace] = [numbered('warm-up', count), measuredNamespace];
  await storeCopies(clients, pods, { names, model: (name) => buildPod(name, namespace, templates.plain) });
  const batching = clients.client.withBatchedWrites();
  const bind = (name: string) => bindPod(batching, { pod: { metadata: { namespace, name } }, node: 'none' });
  for (let first = 0; first < count; first += 200) await Promise.all(names.slice(first, first + 200).map(bind));
  await removeCopies(clients, pods, `${namespace}/warm-up-`);
}

/** Ends victims of preemption at once, as kubelets would after a while. */
async function buryVictims(client: ApiClient, resourceVersion: string, signal: AbortSignal): Promise<void> {
  for await (const { type, object } of client
    .resource(pods)
    .watch({ namespace: initialNamespace, resourceVersion, signal })) {
    if (type === 'DELETED' || object.metadata.deletionTimestamp === undefined) continue;
    const { namespace, name } = object.metadata;
    try {
      await client.resource(pods).delete({ namespace, name }, { gracePeriodSeconds: 0 });
    } catch (error) {
      // Its status and its deletion are two changes of one victim.
      if (!isNotFound(error)) throw error;
    }
  }
}

/** One change after the other; a change that is late is made at once. */
async function change(client: ApiClient, { count, perSecond, make }: Changes, signal: AbortSignal): Promise<void> {
  const startMs = performance.now();
  for (let i = 0; i < count; i++) {
    await sleep(Math.max(0, startMs + (i * 1000) / perSecond - performance.now()), undefined, { signal });
    await make(client, i);
  }
}

/** Rejects when the work fails, and never resolves. */
const failureOf = (work: Promise<unknown>): Promise<never> => work.then(() => new Promise<never>(() => undefined));

/** Starts a store and an API server. @returns them, with the path of the kubeconfig for a scheduler */
async function startServer(scope: Teardown, server: Server): Promise<ControlPlane & { schedulerKubeconfig: string }> {
  if (server === 'kube-apiserver') {
    const plane = await startKubernetes(scope, { isApiServerOnly: true });
    return { ...plane, schedulerKubeconfig: plane.kubeconfig };
  }
  const plane = await startFlotilla(scope, { node: process.execPath, schedulers: 0, controllers: 0 });
  return { ...plane, schedulerKubeconfig: join(dirname(plane.kubeconfig), 'kubeconfigs/scheduler') };
}

/** @throws Error when the scheduler ends */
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
  // The API server's cache shows all pods once this has answered.
  const { resourceVersion } = await client.resource(pods).list({ namespace: measuredNamespace, limit: 1 });

  const bound = new Set<string>();
  let [firstMs, lastMs] = [0, 0];
  const followBindings = async (): Promise<void> => {
    const events = client.resource(pods).watch({ namespace: measuredNamespace, resourceVersion, signal });
    for await (const { object } of events) {
      const { metadata, spec } = object as Pod;
      if (!metadata.name.startsWith('measured-') || (spec.nodeName ?? '') === '') continue;
      lastMs = performance.now();
      firstMs ||= lastMs;
      if (bound.add(metadata.name).size === measured.count) return;
    }
    throw new Error(`the watch ended after ${bound.size} bindings`);
  };
  const run = async (): Promise<Measured> => {
    const scheduler = await startScheduler(scope, plane.schedulerKubeconfig, side);
    const rejected = (): Promise<number> => scheduler.metric('scheduler_pending_pods{queue="unschedulable"}');
    if (blocked) await until('all pods are rejected', async () => (await rejected()) >= measured.count, 100);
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
