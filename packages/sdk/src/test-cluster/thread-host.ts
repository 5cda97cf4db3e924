/**
 * Starts the worker thread that runs a cluster with simulated pods, and sends it snapshot, restore and close requests.
 */
import { createSecureContext } from 'node:tls';
import { fileURLToPath } from 'node:url';
import { Worker } from 'node:worker_threads';
import { OperatingError } from '@flotilla/base';
import type { Started, ThreadData, ThreadMessage, ThreadRequest } from './cluster-script.ts';
import type { ClusterHost } from './methods.ts';

type Asked = { readonly type: 'snapshot' | 'close' } | { readonly type: 'restore'; readonly snapshot: number };

export async function startThread(workerData: ThreadData): Promise<ClusterHost> {
  const file = fileURLToPath(new URL('./cluster-thread.cjs', import.meta.url));
  const worker = new Worker(file, { workerData, execArgv: [] });
  // Node.js loads its root certificates once per process, even if they are not needed. The main thread is idle now, so
  // it triggers the load and saves the cluster's thread that time.
  createSecureContext();
  const waiting = new Map<number, { resolve(snapshot?: number): void; reject(error: Error): void }>();
  let requests = 0;
  const ended = new Promise<never>((_, reject) => {
    worker.once('error', reject);
    worker.once('exit', () => reject(new OperatingError('CLUSTER_ENDED', 'the cluster has ended')));
  });
  ended.catch((error: Error) => {
    for (const { reject } of waiting.values()) reject(error);
    waiting.clear();
  });
  const started = new Promise<Started>((resolve, reject) => {
    worker.on('message', (message: ThreadMessage) => {
      if (message.type === 'ready') resolve(message);
      else if (message.type === 'failed') reject(new OperatingError(message.code, message.message));
      else {
        const asked = waiting.get(message.id);
        waiting.delete(message.id);
        if (message.error === undefined) asked?.resolve(message.snapshot);
        else asked?.reject(new OperatingError('CLUSTER_FAILED', message.error));
      }
    });
  });
  const request = (asked: Asked): Promise<number | undefined> => {
    const id = requests++;
    const answered = new Promise<number | undefined>((resolve, reject) => waiting.set(id, { resolve, reject }));
    const message: ThreadRequest = { id, ...asked };
    // Keep the process alive while a request is pending. Otherwise a program that only awaits the response would exit
    // early.
    worker.ref();
    worker.postMessage(message);
    return Promise.race([answered, ended]).finally(() => {
      if (waiting.size === 0) worker.unref();
    });
  };
  try {
    const { access, kubeconfig } = await Promise.race([started, ended]);
    // The worker must not keep the process alive, so that a program that forgets to close its cluster still exits.
    worker.unref();
    return {
      access,
      kubeconfig,
      snapshot: async () => ({ id: (await request({ type: 'snapshot' })) ?? 0 }),
      async restore({ id }) {
        await request({ type: 'restore', snapshot: id });
      },
      async end() {
        await request({ type: 'close' });
        await worker.terminate();
      },
    };
  } catch (error) {
    await worker.terminate();
    throw error;
  }
}
