/** A cluster inside a program: starts the thread or process that runs it, and returns the cluster's methods. */
import { OperatingError } from '@flotilla/base';
import type { Cluster, StartClusterOptions } from './options.ts';
import { startProcess } from './process-host.ts';
import { startThread } from './thread-host.ts';

const hosts = { simulated: startThread, real: startProcess };

/**
 * Starts a cluster: store, API server, scheduler, controllers and nodes. Resolves when pods can be created.
 * @throws OperatingError `INVALID_OPTIONS`, or with the code and the message of the component that did not start
 */
export async function startCluster({ nodes = 1, pods = 'simulated' }: StartClusterOptions = {}): Promise<Cluster> {
  if (!Number.isSafeInteger(nodes) || nodes < 0) {
    throw new OperatingError('INVALID_OPTIONS', `nodes: ${nodes} is not a whole number of 0 or more`);
  }
  if (!Object.hasOwn(hosts, pods)) {
    throw new OperatingError('INVALID_OPTIONS', `pods: ${pods} is neither 'simulated' nor 'real'`);
  }
  // The verbs need the typed client. Its code loads while the cluster starts in another thread.
  const [host, { clusterOf }] = await Promise.all([hosts[pods]({ nodes }), import('./cluster-verbs.ts')]);
  return clusterOf(host);
}
