/** The cluster on which controllers are measured: a real control plane, one process a component, and simulated nodes. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { type Deployment, deployments, nodes, replicaSets } from '@flotilla/api';
import { type ApiClient, createApiClient, loadKubeconfig } from '@flotilla/api-client';
import { type Cluster, type Teardown, flotillaCommand, smallCluster, startCluster } from '#e2e/support/cluster.js';
import { until } from '#e2e/support/until.js';

export const podsPerDeployment = 15;
const writers = 32;
const zone = 'simulated';

export interface SimulatedCluster {
  readonly cluster: Cluster;
  readonly api: ApiClient;
  /** The process of the simulated nodes. */
  readonly nodesPid: number;
}

export async function startSimulatedCluster(
  scope: Teardown,
  { nodeCount, managers = 1 }: { readonly nodeCount: number; readonly managers?: number },
): Promise<SimulatedCluster> {
  // The times are the defaults of Kubernetes, which the heartbeats of simulated nodes are made for.
  const times = { monitorGraceSeconds: 50, electionTtlSeconds: 15 };
  const cluster = await startCluster(scope, {
    ...smallCluster,
    ...times,
    processes: 'separate',
    controllers: managers,
  });
  const api = createApiClient({
    ...(await loadKubeconfig(cluster.kubeconfig)),
    transport: 'grpc',
    grpcEngine: 'builtin',
  });
  scope.teardown(() => api.close());
  const flags = [
    `--kubeconfig=${cluster.kubeconfig}`,
    `--simulate=${nodeCount}`,
    `--zones=${zone}`,
    `--name-prefix=${zone}-`,
  ];
  const simulator = spawn(process.execPath, [flotillaCommand, 'nodes', ...flags], { stdio: 'ignore' });
  const ended = once(simulator, 'exit');
  scope.teardown(async () => {
    simulator.kill();
    await ended;
  });
  await until('the nodes take pods', async () => {
    const { items } = await api.resource(nodes).list({ labelSelector: `topology.kubernetes.io/zone=${zone}` });
    return items.filter(({ spec }) => (spec.taints ?? []).length === 0).length === nodeCount;
  });
  return { cluster, api, nodesPid: simulator.pid ?? 0 };
}

export async function createMany(count: number, create: (name: string) => Promise<unknown>): Promise<void> {
  const work = async (first: number): Promise<void> => {
    for (let index = first; index < count; index += writers) await create(`load-${index}`);
  };
  await Promise.all(Array.from({ length: writers }, (_, first) => work(first)));
}

export interface Rollout {
  /** From the first Deployment until the ReplicaSets report that all pods exist. */
  readonly createdMs: number;
  /** From the first Deployment until they report that all pods are ready. */
  readonly readyMs: number;
}

/** Creates Deployments in one namespace, and waits until all their pods are ready. */
export async function rollOut(api: ApiClient, count: number): Promise<Rollout> {
  const [rollout] = await Promise.all([
    followReplicaSets(api, count),
    createMany(count, (name) => api.resource(deployments).create(deploymentOf(name))),
  ]);
  return rollout;
}

async function followReplicaSets(api: ApiClient, count: number): Promise<Rollout> {
  const startMs = performance.now();
  const [created, ready] = [new Set<string>(), new Set<string>()];
  let createdMs: number | undefined;
  for await (const { type, object } of api.resource(replicaSets).watch({ namespace: 'default' })) {
    if (type === 'BOOKMARK') continue;
    if (object.status?.replicas === podsPerDeployment) created.add(object.metadata.name);
    if (object.status?.readyReplicas === podsPerDeployment) ready.add(object.metadata.name);
    if (created.size < count) continue;
    createdMs ??= performance.now() - startMs;
    if (ready.size === count) return { createdMs, readyMs: performance.now() - startMs };
  }
  throw new Error(`the watch ended when ${ready.size} of ${count} Deployments were ready`);
}

function deploymentOf(name: string): Deployment {
  const labels = { app: name };
  const spec = { nodeSelector: { 'topology.kubernetes.io/zone': zone }, containers: [{ name: 'main', image: 'none' }] };
  return {
    apiVersion: 'apps/v1',
    kind: 'Deployment',
    metadata: { name, namespace: 'default' },
    spec: {
      replicas: podsPerDeployment,
      selector: { matchLabels: labels },
      strategy: {},
      template: { metadata: { labels }, spec },
    },
  };
}
