/**
 * The script that runs in the worker thread of a test cluster. It starts the cluster immediately, and handles requests
 * from the test's thread until it receives `close`.
 */
import { parentPort, workerData } from 'node:worker_threads';
import { errorCodeOf, errorMessageOf } from '@flotilla/base';
import { saveCodeCache } from '@flotilla/base/program';
import { type EphemeralCluster, startEphemeralCluster } from '@flotilla/cluster/ephemeral';
import { untilAccountExists } from './default-account.ts';
import type { ClusterHost } from './methods.ts';
import { type StoreSnapshot, restoreSnapshot, takeSnapshot } from './store-snapshot.ts';

export type Started = Pick<ClusterHost, 'access' | 'kubeconfig'>;

export interface ThreadData {
  readonly nodes: number;
}

/** A request from the test to the cluster's thread. It gets exactly one `done` reply with the same `id`. */
export type ThreadRequest =
  | { readonly id: number; readonly type: 'snapshot' | 'close' }
  | { readonly id: number; readonly type: 'restore'; readonly snapshot: number };

export type ThreadMessage =
  | ({ readonly type: 'ready' } & Started)
  | { readonly type: 'failed'; readonly code: string; readonly message: string }
  | { readonly type: 'done'; readonly id: number; readonly snapshot?: number; readonly error?: string };

function tell(message: ThreadMessage): void {
  parentPort?.postMessage(message);
}

async function run(): Promise<void> {
  let cluster: EphemeralCluster;
  try {
    const { nodes } = workerData as ThreadData;
    cluster = await startEphemeralCluster({ store: { type: 'memory' }, controllers: ['*'], nodes });
    await untilAccountExists(cluster.admin.api);
  } catch (error) {
    tell({ type: 'failed', code: errorCodeOf(error) ?? 'CLUSTER_FAILED', message: errorMessageOf(error) });
    return;
  }
  const snapshots: StoreSnapshot[] = [];
  const serve = async (request: ThreadRequest): Promise<number | undefined> => {
    switch (request.type) {
      case 'snapshot':
        return snapshots.push(await takeSnapshot(cluster.admin.etcd)) - 1;
      case 'restore': {
        const snapshot = snapshots[request.snapshot];
        if (!snapshot) throw new Error(`this cluster has no snapshot ${request.snapshot}`);
        await restoreSnapshot(cluster.admin.etcd, snapshot);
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
      (error: unknown) => tell({ type: 'done', id: request.id, error: errorMessageOf(error) }),
    );
  });
  tell({ type: 'ready', access: cluster.admin.access, kubeconfig: cluster.kubeconfig });
  saveCodeCache();
}

void run();
