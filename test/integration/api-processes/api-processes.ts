/** Starts a control plane whose API server may have several processes, and finds those processes. */
import { readFileSync } from 'node:fs';
import { type ApiClient, type ApiClientOptions, createApiClient, loadKubeconfig } from '@flotilla/api-client';
import { type Cluster, type ClusterShape, type Teardown, startCluster } from '../../support/cluster.ts';

export interface ControlPlane {
  readonly cluster: Cluster;
  connect(options: Partial<ApiClientOptions>): ApiClient;
  /** Returns the IDs of the API server's worker processes. */
  workers(): readonly number[];
}

export async function startControlPlane(t: Teardown, config: object, shape?: ClusterShape): Promise<ControlPlane> {
  const cluster = await startCluster(t, {
    ...shape,
    config: {
      name: 'e2e',
      ports: 'auto',
      store: { members: [{ name: 'store-1' }] },
      apiServers: [{ name: 'apiserver-1' }],
      dns: 0,
      kubelets: [],
      runtime: 'process',
      ...config,
    },
  });
  const access = await loadKubeconfig(cluster.kubeconfig);
  const proc = (pid: number, file: string): string => {
    try {
      return readFileSync(`/proc/${pid}/${file}`, 'utf8');
    } catch {
      return '';
    }
  };
  return {
    cluster,
    connect(options) {
      const client = createApiClient({ ...access, grpcEngine: 'builtin', ...options });
      t.teardown(() => client.close());
      return client;
    },
    workers() {
      const pid = cluster.pidOf('apiserver-1');
      const children = proc(pid, `task/${pid}/children`).split(' ').map(Number);
      return children.filter((child) => proc(child, 'cmdline').includes('worker-of'));
    },
  };
}

export const configMap = (name: string) =>
  ({ apiVersion: 'v1', kind: 'ConfigMap', metadata: { namespace: 'default', name } }) as const;
