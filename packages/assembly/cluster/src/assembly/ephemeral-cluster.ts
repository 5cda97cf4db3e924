/**
 * Runs a control plane for tests inside the current process, with simulated nodes that run no containers. The
 * components communicate over sockets, as in any other cluster. Other users of the machine cannot access the cluster,
 * because its credentials are generated at each start.
 */
import { mkdtemp, readFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type Logger, endAfter, removeOwnTree, silentLogger, systemClock, systemRandomness } from '@flotilla/base';
import { type AdminClients, requireProvided } from '../manager/component.ts';
import type { Catalog } from '../plan/catalog.ts';
import { standardComponents } from '../plan/standard-components.ts';
import { type ClusterSpec, type StoreSpec, kubernetesTimings, loopback } from '../spec.ts';
import { makeStateDirectory, stateDirectoryAt } from '../state/state-directory.ts';
import { type Assembly, assembleCluster } from './assemble.ts';

export interface EphemeralClusterOptions extends Pick<ClusterSpec, 'controllers'> {
  readonly store: Exclude<StoreSpec, { type: 'replicated' }>;
  /** Number of simulated nodes. With 0, the scheduler is not started either. */
  readonly nodes: number;
  readonly apiServer?: ClusterSpec['apiServer']['options'];
  /** Receives the logs of all components. Default: nothing is logged. */
  readonly logger?: Logger;
}

export interface EphemeralCluster extends Pick<Assembly, 'failed' | 'close'> {
  readonly admin: AdminClients;
  /** The content of the administrator's kubeconfig. */
  readonly kubeconfig: string;
}

export const ephemeralCatalog: Catalog = {
  entries: [
    standardComponents.tokens,
    standardComponents.kubeconfigs,
    standardComponents.memoryStore,
    standardComponents.apiServer,
    standardComponents.scheduler,
    standardComponents.controllers,
    standardComponents.simulatedNodes,
    standardComponents.admin,
  ],
};

export function ephemeralSpec(options: EphemeralClusterOptions, stateDirectory: string): ClusterSpec {
  const { store, controllers, nodes, apiServer } = options;
  const server = {
    apiServer: { name: 'apiserver', port: 0 },
    controllers: { name: 'controllers' },
    scheduler: nodes > 0 ? { name: 'scheduler' } : undefined,
  };
  return {
    name: 'flotilla',
    stateDirectory,
    machines: [{ name: 'localhost', address: loopback, isAdmin: true, server, simulatedNodes: nodes }],
    store,
    authentication: 'tokens',
    // The server shares its thread with the caller, whose load must not start workers.
    apiServer: { certSans: [loopback], options: { processes: 1, ...apiServer } },
    controllers,
    grpcEngine: 'builtin',
    network: { serviceCidr: '10.96.0.0/12' },
    timings: kubernetesTimings,
    supervision: { processes: 'one', restart: false, logFiles: false },
  };
}

/**
 * Starts an in-process test cluster. Resolves when all components are ready and all nodes are registered.
 * @throws the error of the component that failed to start
 */
export async function startEphemeralCluster(options: EphemeralClusterOptions): Promise<EphemeralCluster> {
  const { logger = silentLogger } = options;
  const state = stateDirectoryAt(await mkdtemp(join(tmpdir(), 'flotilla-')));
  try {
    makeStateDirectory(state);
    const system = { clock: systemClock, randomness: systemRandomness, env: {}, logger };
    const assembly = assembleCluster(ephemeralSpec(options, state.root), ephemeralCatalog, system);
    await assembly.ready().catch((error: unknown) => endAfter(error, [() => assembly.close()]));
    return {
      admin: requireProvided(assembly.shared.admin, "the administrator's client"),
      kubeconfig: await readFile(state.privateKubeconfig, 'utf8'),
      failed: assembly.failed,
      close: () => assembly.close(),
    };
  } finally {
    // The components have already read their files. Deleting the state directory now means that a killed test leaves no
    // files behind.
    await removeOwnTree(state.root);
  }
}
