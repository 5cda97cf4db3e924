/**
 * Starts the cluster that the controller benchmarks use: a real control plane, with each component in a separate
 * process, and simulated nodes.
 */
import { nodes } from '@flotilla/api';
import { type ApiClient, createApiClient, loadKubeconfig } from '@flotilla/api-client';
import { until } from '@flotilla/base/test/support/until';
import { type Cluster, type Teardown, flotillaCommand, smallCluster, startCluster } from '#support/cluster.js';
import { startProgram } from '../kubernetes/control-planes.ts';

const zone = 'simulated';

export interface SimulatedCluster {
  readonly cluster: Cluster;
  readonly api: ApiClient;
}

export async function startSimulatedCluster(
  scope: Teardown,
  {
    nodeCount,
    managers = 1,
    env = {},
  }: { readonly nodeCount: number; readonly managers?: number; readonly env?: NodeJS.ProcessEnv },
): Promise<SimulatedCluster> {
  // Use Kubernetes' default timings, because the heartbeat interval of the simulated nodes assumes them.
  const times = { monitorGraceSeconds: 50, electionTtlSeconds: 15 };
  const cluster = await startCluster(scope, {
    ...smallCluster,
    ...times,
    processes: 'separate',
    kubelets: 0,
    controllers: managers,
    env,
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
  startProgram(scope, [process.execPath, flotillaCommand, 'nodes', ...flags]);
  await until('the nodes take pods', async () => {
    const { items } = await api.resource(nodes).list({ labelSelector: `topology.kubernetes.io/zone=${zone}` });
    return items.filter(({ spec }) => (spec.taints ?? []).length === 0).length === nodeCount;
  });
  return { cluster, api };
}
