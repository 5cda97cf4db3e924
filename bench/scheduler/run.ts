/**
 * One workload on a cluster of its own, as upstream has it: a store of one member, one API server, one scheduler, and nodes that exist as
 * objects. All pods are there before the scheduler starts. The clock runs from the moment when the scheduler leads to the last binding.
 * A plain loop of bindings runs on the same cluster afterwards.
 */
import { setMaxListeners } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { pods } from '@flotilla/api';
import { type ApiClient, createApiClient, isNotFound, loadKubeconfig } from '@flotilla/api-client';
import { createEtcdClient } from '@flotilla/etcd-client';
import { type Teardown, startCluster } from '#e2e/support/cluster.js';
import { cpuSecondsOf, peakRssMiB } from '../proc.ts';
import { bindingsOf, versionNow } from './bindings.ts';
import type { Changes } from './changes.ts';
import { fill } from './fill.ts';
import { plainRate } from './plain-loop.ts';
import { type SchedulerProcess, startSchedulerProcess } from './scheduler-process.ts';
import { initialNamespace } from './templates.ts';
import { directKubeconfig, pauseSupervisor } from './without-supervisor.ts';
import { type Workload, ampleRate } from './workloads.ts';

export interface Measured {
  /** Pods a second. The time in which the new leader builds its node table and its queue counts too. */
  readonly scheduled: number;
  /** Pods a second from the first binding to the last, as upstream counts. */
  readonly steady: number;
  /** Bindings a second of the plain loop; undefined where no goal depends on them. */
  readonly plain: number | undefined;
  /** CPU time of the scheduler for a pod while the clock runs, microseconds. */
  readonly cpuMicros: number;
  /** The same of the API server. */
  readonly serverCpuMicros: number;
  /** The peak of the scheduler's resident memory. */
  readonly peakMiB: number;
  readonly decisionMicros: number;
}

const warmUpPods = 10_000;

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

/** @returns the moment when the clock starts */
async function start(
  scheduler: SchedulerProcess,
  { blocked, measured }: Workload,
  signal: AbortSignal,
): Promise<number> {
  const leadsMs = await scheduler.leads;
  if (!blocked) return leadsMs;
  while ((await scheduler.unschedulablePods()) < measured.count) await sleep(100, undefined, { signal });
  return Date.now();
}

/** Twice the time that the threshold allows, and a minute; ten minutes without a threshold. */
const limitSeconds = ({ threshold, measured }: Workload): number =>
  threshold === undefined ? 600 : Math.round(60 + (2 * measured.count) / threshold);

/** Rejects when the work fails, and never resolves. */
const failureOf = (work: Promise<unknown>): Promise<never> => work.then(() => new Promise<never>(() => undefined));

/** @throws Error when the scheduler ends, or does not place all pods in time */
export async function measure(scope: Teardown, workload: Workload): Promise<Measured> {
  const cluster = await startCluster(scope, {
    brains: 1,
    apiServers: 1,
    schedulers: 0,
    controllers: 0,
    kubelets: 0,
    // Without networks for pods there are no DNS servers either, which would watch all pods beside the scheduler.
    runtime: 'process',
  });
  pauseSupervisor(scope, cluster);
  const clientOf = async (kubeconfig: string): Promise<ApiClient> =>
    createApiClient({
      ...(await loadKubeconfig(directKubeconfig(cluster, kubeconfig))),
      transport: 'grpc',
      grpcEngine: 'builtin',
    });
  const [client, asScheduler] = await Promise.all([clientOf('kubeconfig'), clientOf('kubeconfigs/scheduler')]);
  const clients = { client, store: createEtcdClient(cluster.store) };
  const over = new AbortController();
  const { signal } = over;
  setMaxListeners(0, signal);
  scope.teardown(() => {
    over.abort();
    client.close();
    asScheduler.close();
    clients.store.close();
  });
  const loop = { ...clients, asScheduler, nodes: await fill(clients, workload) };
  const { measured, meanwhile } = workload;
  const { count } = measured;
  // An API server that has bound nothing yet runs code that is not compiled. Upstream's has bound the initial pods by now.
  await plainRate(loop, { ...measured, count: warmUpPods });
  const resourceVersion = await versionNow(client);

  const scheduler = startSchedulerProcess(scope, cluster);
  const started = start(scheduler, workload, signal);
  const cpuOf = async (pid: number): Promise<() => number> => {
    await started;
    const before = cpuSecondsOf(pid);
    return () => ((cpuSecondsOf(pid) - before) * 1e6) / count;
  };
  const [startMs, { firstMs, lastMs }, schedulerCpu, serverCpu] = await Promise.race([
    Promise.all([
      started,
      bindingsOf(client, { prefix: 'measured-', count, resourceVersion }, signal),
      cpuOf(scheduler.pid),
      cpuOf(cluster.pidOf('apiserver-1')),
    ]),
    failureOf(buryVictims(client, resourceVersion, signal)),
    failureOf(started.then(() => meanwhile && change(client, meanwhile, signal))),
    scheduler.ended.then((log) => Promise.reject(new Error(`the scheduler ended: ${log}`))),
    sleep(limitSeconds(workload) * 1000, undefined, { signal }).then(() =>
      Promise.reject(new Error(`not all pods had a node after ${limitSeconds(workload)} s`)),
    ),
  ]);
  over.abort();
  const used = { cpuMicros: schedulerCpu(), serverCpuMicros: serverCpu(), peakMiB: peakRssMiB(scheduler.pid) };
  const decisionMicros = await scheduler.decisionMicros();
  // The plain loop has the cluster to itself.
  await scheduler.stop();
  const scheduled = (count * 1000) / (lastMs - startMs);
  return {
    scheduled,
    steady: (count * 1000) / Math.max(1, lastMs - firstMs),
    plain: scheduled < ampleRate(workload) ? await plainRate(loop, measured) : undefined,
    decisionMicros,
    ...used,
  };
}
