/**
 * Starts and controls the child process that runs a test cluster with real pods or a replicated control plane
 * (`real-cluster.ts`). If the test process is killed, the child survives it and cleans up the cluster.
 */
import { fileURLToPath } from 'node:url';
import { OperatingError } from '@flotilla/base';
import { spawn } from '@flotilla/base/child-process';
import type { StartClusterOptions } from './api.ts';
import type { FailoverRequest } from './failover.ts';
import type { ClusterHost } from './methods.ts';

export type RealClusterOptions = Required<Pick<StartClusterOptions, 'nodes' | 'pods' | 'imageFallback' | 'replicated'>>;

type Ready = Pick<ClusterHost, 'access' | 'kubeconfig'>;

export type ProcessMessage =
  | ({ readonly type: 'ready' } & Ready)
  | { readonly type: 'failed'; readonly code: string; readonly message: string }
  | { readonly type: 'done'; readonly id: number; readonly result: string }
  | { readonly type: 'rejected'; readonly id: number; readonly code: string; readonly message: string };

/**
 * A message from the test to the cluster's process. Each failover request gets exactly one reply with the same `id`.
 */
export type ProcessRequest = 'close' | (FailoverRequest & { readonly id: number });

export async function startProcess(options: RealClusterOptions): Promise<ClusterHost> {
  const start = fileURLToPath(new URL('./start.cjs', import.meta.url));
  const child = spawn(process.execPath, [start, 'real-cluster', JSON.stringify(options)], {
    // NODE_OPTIONS is cleared so that the cluster does not inherit a test runner's loaders and debuggers. The process
    // is detached so that it does not receive signals sent to the runner's process group.
    env: { ...process.env, NODE_OPTIONS: undefined },
    detached: true,
    stdio: ['ignore', 'ignore', 'inherit', 'ipc'],
    serialization: 'advanced',
  });
  let failure: Error | undefined;
  child.on('error', (error) => (failure ??= error));
  const ended = new Promise<undefined>((resolve) => {
    child.once('close', (code, signal) => {
      if (code !== 0) failure ??= new OperatingError('CLUSTER_ENDED', `the cluster has ended with ${signal ?? code}`);
      resolve(undefined);
    });
  });
  const waiting = new Map<number, { resolve(result: string): void; reject(error: Error): void }>();
  let requests = 0;
  const started = new Promise<Ready>((resolve) => {
    child.on('message', (message: ProcessMessage) => {
      if (message.type === 'ready') resolve(message);
      else if (message.type === 'done') waiting.get(message.id)?.resolve(message.result);
      else if (message.type === 'rejected')
        waiting.get(message.id)?.reject(new OperatingError(message.code, message.message));
      else failure ??= new OperatingError(message.code, message.message);
    });
  });
  const ready = await Promise.race([started, ended]);
  if (!ready) throw failure ?? new OperatingError('CLUSTER_ENDED', 'the cluster was stopped before it was ready');
  // The child is unreferenced so that a test that forgets to close its cluster still exits. The cluster then stops too.
  child.unref();
  child.channel?.unref();
  let isEnding = false;
  const failover = async (request: FailoverRequest): Promise<string> => {
    const id = requests++;
    const answered = new Promise<string>((resolve, reject) => waiting.set(id, { resolve, reject }));
    // Reference the child while a request is pending, so that the test process does not exit before the reply arrives.
    child.ref();
    if (child.connected) child.send({ ...request, id } satisfies ProcessRequest);
    const result = await Promise.race([answered, ended]).finally(() => {
      waiting.delete(id);
      if (waiting.size === 0 && !isEnding) child.unref();
    });
    if (result === undefined) throw failure ?? new OperatingError('CLUSTER_ENDED', 'the cluster has ended');
    return result;
  };
  const refuseSnapshots = (): Promise<never> => {
    const reason = options.replicated
      ? 'a replicated cluster has no snapshots'
      : "a snapshot can't bring back the processes and files of real pods";
    return Promise.reject(new OperatingError('NOT_SUPPORTED', `${reason}: give each test a cluster.namespace()`));
  };
  return {
    access: ready.access,
    kubeconfig: ready.kubeconfig,
    snapshot: refuseSnapshots,
    restore: refuseSnapshots,
    failover: options.replicated ? failover : undefined,
    async end() {
      isEnding = true;
      child.ref();
      child.channel?.ref();
      if (child.connected) child.send('close');
      await ended;
      if (failure) throw failure;
    },
  };
}
