/**
 * Defines the short workloads with which V8 flags are compared. Each workload starts new processes and adds `env` to
 * their environment.
 */
import { setTimeout as delay } from 'node:timers/promises';
import { deployments } from '@flotilla/api';
import { type ApiClient, createApiClient, loadKubeconfig } from '@flotilla/api-client';
import { until } from '@flotilla/base/test/support/until';
import { createEtcdClient } from '@flotilla/store-client';
import { type Teardown, longTimeouts, smallCluster, startCluster } from '#support/cluster.js';
import { readProcessActivity } from '#support/processes.js';
import type { Row } from '../benchmark.ts';
import { startSimulatedCluster } from '../controllers/simulated-cluster.ts';
import { callAll, buildDeployment, followReadyPods } from '../kubernetes/workloads.ts';
import { flotillaStore, startMembers } from '../members.ts';
import { readProcessMemory } from '../proc.ts';
import { numbered } from '../scheduler/copies.ts';

/** One measured value of a workload. Lower is always better. */
export type Figure = Pick<Row, 'name' | 'unit'> & { readonly value: number };
export type Workload = (scope: Teardown, env: Readonly<Record<string, string>>) => Promise<readonly Figure[]>;

const sum = (values: readonly number[]): number => values.reduce((total, value) => total + value, 0);

/** Returns the CPU time that the processes spend during `work`, and their anonymous memory after it. */
async function measureCost(pids: readonly number[], work: () => Promise<unknown>): Promise<readonly Figure[]> {
  const readCpuMs = (): number => sum(pids.map((pid) => readProcessActivity(pid).cpuMs));
  const beforeMs = readCpuMs();
  await work();
  return [
    { name: 'CPU', unit: 'ms', value: readCpuMs() - beforeMs },
    { name: 'memory', unit: 'MiB', value: sum(pids.map((pid) => readProcessMemory(pid).anonymousMiB)) },
  ];
}

/** Returns a workload that starts a new three-member store and sends it `count` sequential puts. */
export function puts({ count, valueBytes }: { readonly count: number; readonly valueBytes: number }): Workload {
  return async (scope, env) => {
    const { command, args } = flotillaStore();
    const variables = Object.entries(env).map(([name, value]) => `${name}=${value}`);
    const store = await startMembers(scope, { command: 'env', args: [...variables, command, ...args] });
    const client = createEtcdClient({ endpoints: store.endpoints });
    scope.teardown(() => client.close());
    const value = Buffer.alloc(valueBytes, 'value');
    const latenciesMs: number[] = [];
    const pids = store.endpoints.map((_, index) => store.pidOf(index));
    const cost = await measureCost(pids, async () => {
      for (const key of numbered('key', count)) {
        const startMs = performance.now();
        await client.kv.put({ key, value });
        latenciesMs.push(performance.now() - startMs);
      }
    });
    latenciesMs.sort((a, b) => a - b);
    const percentileUs = (share: number): number => 1000 * (latenciesMs[Math.floor(share * count)] ?? NaN);
    return [
      ...cost,
      { name: 'median latency', unit: 'µs', value: percentileUs(0.5) },
      { name: 'p99 latency', unit: 'µs', value: percentileUs(0.99) },
    ];
  };
}

async function rollOut(
  scope: Teardown,
  api: ApiClient,
  objects: readonly ReturnType<typeof buildDeployment>[],
): Promise<void> {
  const ready = followReadyPods(scope, api, [deployments]);
  await callAll(objects, (object) => api.resource(deployments).create(object));
  const podCount = sum(objects.map(({ spec }) => spec.replicas ?? 1));
  await until('all pods are Ready', () => ready.count() === podCount);
}

/**
 * Rolls out 200 Deployments of 15 pods each on 100 simulated nodes, and measures the CPU time and memory of the four
 * control plane processes.
 */
export const controlPlaneRollout: Workload = async (scope, env) => {
  const { cluster, api } = await startSimulatedCluster(scope, { nodeCount: 100, env });
  const pids = cluster
    .running()
    .processes.flatMap(({ component, pid }) =>
      ['store', 'apiserver', 'scheduler', 'controllers'].includes(component) ? (pid ?? []) : [],
    );
  const objects = numbered('load', 200).map((name) => buildDeployment({ namespace: 'default', name }, 15));
  return measureCost(pids, () => rollOut(scope, api, objects));
};

/**
 * Starts 110 real pods on one node, and measures the kubelet's CPU time and memory up to 5 s after the pods are Ready.
 */
export const kubeletBurst: Workload = async (scope, env) => {
  const cluster = await startCluster(scope, { ...smallCluster, ...longTimeouts, processes: 'separate', env });
  const api = createApiClient({ ...(await loadKubeconfig(cluster.kubeconfig)), transport: 'rest' });
  scope.teardown(() => api.close());
  const idle = buildDeployment({ namespace: 'default', name: 'idle' }, 110);
  const containers = [{ name: 'main', image: 'none', command: ['sleep', '86399'] }];
  const template = { ...idle.spec.template, spec: { containers, terminationGracePeriodSeconds: 0 } };
  return measureCost([cluster.pidOf('node-1')], async () => {
    await rollOut(scope, api, [{ ...idle, spec: { ...idle.spec, template } }]);
    await delay(5_000);
  });
};
