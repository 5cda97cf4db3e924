/** Starts the process that runs a cluster with real pods (`real-cluster.ts`). That process outlives a killed program, and cleans up after it. */
import { fileURLToPath } from 'node:url';
import { OperatingError } from '@flotilla/base';
import { spawn } from '@flotilla/base/child-process';
import type { StartClusterOptions } from './api.ts';
import type { ClusterHost } from './methods.ts';

export type RealClusterOptions = Required<Pick<StartClusterOptions, 'nodes' | 'imageFallback'>>;

type Ready = Pick<ClusterHost, 'access' | 'kubeconfig'>;

export type ProcessMessage =
  | ({ readonly type: 'ready' } & Ready)
  | { readonly type: 'failed'; readonly code: string; readonly message: string };

export async function startProcess(options: RealClusterOptions): Promise<ClusterHost> {
  const start = fileURLToPath(new URL('./start.cjs', import.meta.url));
  const child = spawn(process.execPath, [start, 'real-cluster', JSON.stringify(options)], {
    // The cluster must not get a test runner's loaders and debuggers, nor signals that are sent to the runner's process
    // group.
    env: { ...process.env, NODE_OPTIONS: undefined },
    detached: true,
    stdio: ['ignore', 'ignore', 'inherit', 'ipc'],
    serialization: 'advanced',
  });
  let failure: Error | undefined;
  child.on('error', (error) => (failure ??= error));
  const ended = new Promise<void>((resolve) => {
    child.once('close', (code, signal) => {
      if (code !== 0) failure ??= new OperatingError('CLUSTER_ENDED', `the cluster has ended with ${signal ?? code}`);
      resolve();
    });
  });
  const started = new Promise<Ready>((resolve) => {
    child.on('message', (message: ProcessMessage) => {
      if (message.type === 'ready') resolve(message);
      else failure ??= new OperatingError(message.code, message.message);
    });
  });
  const ready = await Promise.race([started, ended]);
  if (!ready) throw failure ?? new OperatingError('CLUSTER_ENDED', 'the cluster was stopped before it was ready');
  // A program that forgets to close its cluster still ends, and the cluster ends with it.
  child.unref();
  child.channel?.unref();
  return {
    access: ready.access,
    kubeconfig: ready.kubeconfig,
    snapshot: refuseSnapshots,
    restore: refuseSnapshots,
    async end() {
      child.ref();
      child.channel?.ref();
      if (child.connected) child.send('close');
      await ended;
      if (failure) throw failure;
    },
  };
}

function refuseSnapshots(): Promise<never> {
  const text = "a snapshot can't bring back the processes and files of real pods: give each test a cluster.namespace()";
  return Promise.reject(new OperatingError('NOT_SUPPORTED', text));
}
