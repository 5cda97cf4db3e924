/**
 * The child process that `startCluster` uses for a cluster with real pods or a replicated control plane. It runs the
 * supervisor of `flotilla up` in a temporary directory. It stops the cluster and removes the directory when its parent
 * sends `close` or exits.
 */
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { mkdtemp, readFile, readdir } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import {
  OperatingError,
  errorCodeOf,
  errorMessageOf,
  removeOwnTree,
  systemClock,
  systemRandomness,
} from '@flotilla/base';
import { stateDirectory } from '@flotilla/cluster';
import { saveCodeCache } from '@flotilla/base/program';
import {
  type LocalCluster,
  clusterUmask,
  parseClusterConfig,
  raiseSoftLimits,
  requireUsableFileSystem,
  settlePathVariables,
  withLocalCluster,
} from '@flotilla/local-cluster';
import { destroyState } from '@flotilla/local-cluster/destroy';
import { untilAccountExists } from './default-account.ts';
import { serveFailover } from './failover.ts';
import type { ProcessMessage, ProcessRequest, RealClusterOptions } from './process-host.ts';

/**
 * Returns the config of a test cluster. Its name, ports and loopback addresses are chosen at random, so that test files
 * can run in parallel.
 */
function drawConfig({ nodes, pods, imageFallback, replicated }: RealClusterOptions): object {
  const named = (prefix: string, length: number) => Array.from({ length }, (_, i) => ({ name: `${prefix}-${i + 1}` }));
  const replicas = replicated ? 2 : 1;
  return {
    name: `test-${randomBytes(4).toString('hex')}`,
    processes: replicated ? 'separate' : 'one',
    ports: 'auto',
    store: { members: named('store', replicated ? 3 : 1) },
    apiServers: named('apiserver', replicas),
    schedulers: replicas,
    controllers: replicas,
    images: { fallback: imageFallback },
    ...(pods === 'real' ? { dns: 1, kubelets: named('node', nodes) } : { runtime: 'process', kubelets: [] }),
    // The timeouts are generous so that a node is not considered dead just because the test machine is busy.
    nodes: { monitorGraceSeconds: 50, podEvictionSeconds: 300 },
  };
}

/**
 * Sends a message to the parent process. Resolves when it has been sent, or when sending fails because the parent has
 * exited.
 */
function tell(message: ProcessMessage): Promise<unknown> {
  return new Promise((resolve) => process.send?.(message, undefined, {}, resolve));
}

async function answer(cluster: LocalCluster, request: ProcessRequest): Promise<void> {
  if (request === 'close') return;
  const { id } = request;
  try {
    await tell({ type: 'done', id, result: await serveFailover(cluster, request) });
  } catch (error) {
    await tell({ type: 'rejected', id, code: errorCodeOf(error) ?? 'CLUSTER_FAILED', message: errorMessageOf(error) });
  }
}

async function run(wanted: RealClusterOptions, signal: AbortSignal): Promise<void> {
  process.umask(clusterUmask);
  raiseSoftLimits();
  settlePathVariables();
  const stateBase = await mkdtemp(join(tmpdir(), 'flotilla-'));
  try {
    const configFile = 'the config of the test cluster';
    const config = parseClusterConfig(JSON.stringify(drawConfig(wanted)), configFile);
    const remedy = 'set TMPDIR to another directory';
    await requireUsableFileSystem(stateBase, { mayUseSandbox: wanted.pods === 'real', remedy });
    const system = { clock: systemClock, randomness: systemRandomness, env: process.env };
    // Pods are killed without a grace period at shutdown, because the cluster is discarded with all its data.
    const killPods = AbortSignal.abort();
    const simulatedNodes = wanted.pods === 'simulated' ? wanted.nodes : 0;
    const options = {
      ...system,
      simulatedNodes,
      config,
      configFile,
      stateBase,
      signal,
      killPods,
      grpcEngine: 'builtin',
    } as const;
    await withLocalCluster(options, async (cluster) => {
      const { state, admin, unready } = cluster;
      if (unready !== undefined) throw new OperatingError('NOT_READY', unready);
      await untilAccountExists(admin.api);
      process.on('message', (request: ProcessRequest) => void answer(cluster, request));
      await tell({ type: 'ready', access: admin.access, kubeconfig: await readFile(state.privateKubeconfig, 'utf8') });
      saveCodeCache();
      await once(signal, 'abort');
    });
  } finally {
    // `destroyState` runs first, because volumes may contain files that belong to subordinate IDs, which
    // `removeOwnTree` cannot remove.
    for (const entry of await readdir(stateBase, { withFileTypes: true }))
      if (entry.isDirectory()) await destroyState(stateDirectory(entry.name, stateBase), systemClock);
    await removeOwnTree(stateBase);
  }
}

/**
 * Runs a test cluster in this process until the parent sends `close` or disconnects.
 * @param options `RealClusterOptions` as JSON
 * @returns the exit code
 */
export async function main([options = '']: readonly string[]): Promise<number> {
  const stopping = new AbortController();
  for (const event of ['disconnect', 'SIGINT', 'SIGTERM']) process.on(event, () => stopping.abort());
  process.on('message', (request: ProcessRequest) => request === 'close' && stopping.abort());
  if (!process.connected) stopping.abort();
  try {
    await run(JSON.parse(options) as RealClusterOptions, stopping.signal);
  } catch (error) {
    const code = errorCodeOf(error) ?? 'CLUSTER_FAILED';
    if (code !== 'ABORTED') await tell({ type: 'failed', code, message: errorMessageOf(error) });
  }
  return 0;
}
