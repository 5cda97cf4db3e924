/**
 * Issues certificates on a worker thread. The first start of a cluster needs fifteen or more certificates, and issuing
 * them takes as long as starting an API server.
 */
import { on } from 'node:events';
import { Worker } from 'node:worker_threads';
import type { ClusterCertificatesOptions } from './cluster-certificates.ts';

interface Thread {
  readonly worker: Worker;
  readonly replies: AsyncIterator<unknown>;
  /** The completion of the most recent batch of jobs. It rejects if an earlier batch has failed. */
  last: Promise<unknown>;
}

/**
 * The worker thread that all callers share, so that two batches never create the same CA concurrently. It is terminated
 * when it is idle.
 */
let shared: Thread | undefined;

/** Runs `ensureClusterCertificates` for each job on the worker thread, after all previously submitted jobs. */
export async function ensureCertificatesOnThread(jobs: readonly ClusterCertificatesOptions[]): Promise<void> {
  const thread = (shared ??= startThread());
  thread.worker.postMessage(jobs);
  // oxlint-disable-next-line mechanisms/no-promise-lock -- unlike with a lock, a failed batch fails all later ones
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
