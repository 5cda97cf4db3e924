/**
 * The entry point `flotilla/cluster`, which starts a cluster from within a test. The cluster runs in a worker thread,
 * or in a separate process if it has real pods or is replicated.
 */
import { OperatingError, findUnknownOptions } from '@flotilla/base';
import type { Cluster, StartClusterOptions } from './test-cluster/api.ts';
import { startProcess } from './test-cluster/process-host.ts';
import { startThread } from './test-cluster/thread-host.ts';

export type {
  Cluster,
  ClusterSnapshot,
  OperatorReplica,
  PodFault,
  ReadyOptions,
  Scope,
  StartClusterOptions,
  TestNamespace,
} from './test-cluster/api.ts';

const hosts = { simulated: startThread, real: startProcess };

/**
 * Starts a cluster with a store, an API server, a scheduler, controllers and nodes. Resolves when pods can be created.
 * @throws OperatingError `INVALID_OPTIONS` if an option is unknown or invalid, or the error of a component that fails to start
 */
export async function startCluster(options: StartClusterOptions = {}): Promise<Cluster> {
  const unknown = findUnknownOptions(options, ['nodes', 'pods', 'imageFallback', 'replicated']);
  if (unknown.length > 0) throw new OperatingError('INVALID_OPTIONS', unknown.join('\n'));
  const { nodes = 1, pods = 'simulated', imageFallback = false, replicated = false } = options;
  if (!Number.isSafeInteger(nodes) || nodes < 0) {
    throw new OperatingError('INVALID_OPTIONS', `nodes: ${nodes} is not a whole number of 0 or more`);
  }
  if (!Object.hasOwn(hosts, pods)) {
    throw new OperatingError('INVALID_OPTIONS', `pods: ${pods} is neither 'simulated' nor 'real'`);
  }
  // `methods.ts` depends on the large typed client, so it is loaded in parallel while the cluster starts in another
  // thread or process.
  const [host, { buildClusterHandle }] = await Promise.all([
    (replicated ? startProcess : hosts[pods])({ nodes, pods, imageFallback, replicated }),
    import('./test-cluster/methods.ts'),
  ]);
  return buildClusterHandle(host, pods);
}
