/** Starts the thread that runs a cluster with simulated pods, and talks to it. */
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
  // Node reads its root certificates once in a process, needed or not. This thread is idle now, so it reads them and
  // the cluster's thread need not.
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
    // A program that only waits for an answer must not end before it.
    worker.ref();
    worker.postMessage(message);
    return Promise.race([answered, ended]).finally(() => {
      if (waiting.size === 0) worker.unref();
    });
  };
  try {
    const { access, kubeconfig } = await Promise.race([started, ended]);
    // A program that forgets to close its cluster still ends, and the cluster ends with it.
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
