/**
 * The script of an embedded cluster's thread: starts the cluster at once, serves the requests of the program, and ends when it is told to
 * close.
 */
import { parentPort, workerData } from 'node:worker_threads';
import { codeOf, messageOf } from '@flotilla/base';
import { keepCompiledCode } from '../kept-code.ts';
import { type MemoryCluster, startMemoryCluster } from './memory-cluster.ts';
import { type StoreSnapshot, restoreSnapshot, takeSnapshot } from './store-snapshot.ts';
import type { ThreadData, ThreadMessage, ThreadRequest } from './thread-messages.ts';

function tell(message: ThreadMessage): void {
  parentPort?.postMessage(message);
}

async function run(): Promise<void> {
  let cluster: MemoryCluster;
  try {
    cluster = await startMemoryCluster(workerData as ThreadData);
  } catch (error) {
    tell({ type: 'failed', code: codeOf(error) ?? 'CLUSTER_FAILED', message: messageOf(error) });
    return;
  }
  const snapshots: StoreSnapshot[] = [];
  const serve = async (request: ThreadRequest): Promise<number | undefined> => {
    switch (request.type) {
      case 'snapshot':
        return snapshots.push(await takeSnapshot(cluster.store)) - 1;
      case 'restore': {
        const snapshot = snapshots[request.snapshot];
        if (!snapshot) throw new Error(`this cluster has no snapshot ${request.snapshot}`);
        await restoreSnapshot(cluster.store, snapshot);
        return undefined;
      }
      case 'close':
        await cluster.close();
        return undefined;
    }
  };
  parentPort?.on('message', (request: ThreadRequest) => {
    serve(request).then(
      (snapshot) => {
        tell({ type: 'done', id: request.id, ...(snapshot !== undefined && { snapshot }) });
        if (request.type === 'close') parentPort?.close();
      },
      (error: unknown) => tell({ type: 'done', id: request.id, error: messageOf(error) }),
    );
  });
  tell({ type: 'ready', access: cluster.access });
  keepCompiledCode();
}

void run();
