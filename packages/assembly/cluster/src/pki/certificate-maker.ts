/** Issues certificates on a worker thread. A first start needs fifteen or more, which take as long as starting an API server. */
import { on } from 'node:events';
import { Worker } from 'node:worker_threads';
import type { ClusterCertificatesOptions } from './cluster-certificates.ts';

interface Thread {
  readonly worker: Worker;
  readonly replies: AsyncIterator<unknown>;
  /** The latest batch. It fails if an earlier one has. */
  last: Promise<unknown>;
}

/** Callers share it, so two batches never create the same CA at once. It ends when it is idle. */
let shared: Thread | undefined;

/** Calls `ensureClusterCertificates` for each job, after all jobs of earlier calls. */
export async function ensureCertificatesOnThread(jobs: readonly ClusterCertificatesOptions[]): Promise<void> {
  const thread = (shared ??= startThread());
  thread.worker.postMessage(jobs);
  const done = (thread.last = thread.last.then(() => thread.replies.next()));
  try {
    await done;
  } finally {
    if (thread.last === done) {
      shared = undefined;
      await thread.worker.terminate();
    }
  }
}

function startThread(): Thread {
  const worker = new Worker(new URL('./certificate-thread.js', import.meta.url), { execArgv: [] });
  return { worker, replies: on(worker, 'message'), last: Promise.resolve() };
}
