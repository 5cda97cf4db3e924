/** `flotilla/cluster`: a cluster inside a test. It runs in a worker thread, or in a process if its pods are real or it is replicated. */
import { OperatingError } from '@flotilla/base';
import type { Cluster, StartClusterOptions } from './test-cluster/api.ts';
import { startProcess } from './test-cluster/process-host.ts';
import { startThread } from './test-cluster/thread-host.ts';

export type {
  Cluster,
  ClusterSnapshot,
  ReadyOptions,
  Scope,
  StartClusterOptions,
  TestNamespace,
} from './test-cluster/api.ts';

const hosts = { simulated: startThread, real: startProcess };

/**
 * Starts a cluster: store, API server, scheduler, controllers and nodes. Resolves when pods can be created.
 * @throws OperatingError `INVALID_OPTIONS`, or with the code and the message of the component that did not start
 */
export async function startCluster(options: StartClusterOptions = {}): Promise<Cluster> {
  const { nodes = 1, pods = 'simulated', imageFallback = false, replicated = false } = options;
  if (!Number.isSafeInteger(nodes) || nodes < 0) {
    throw new OperatingError('INVALID_OPTIONS', `nodes: ${nodes} is not a whole number of 0 or more`);
  }
  if (!Object.hasOwn(hosts, pods)) {
    throw new OperatingError('INVALID_OPTIONS', `pods: ${pods} is neither 'simulated' nor 'real'`);
  }
  // The methods need the typed client. Its code loads while the cluster starts in another thread.
  const [host, { buildClusterHandle }] = await Promise.all([
    (replicated ? startProcess : hosts[pods])({ nodes, pods, imageFallback, replicated }),
    import('./test-cluster/methods.ts'),
  ]);
  return buildClusterHandle(host);
}
