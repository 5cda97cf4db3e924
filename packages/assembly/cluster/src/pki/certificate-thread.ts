/**
 * The worker thread that `certificate-maker.ts` starts. It processes batches of certificate jobs in order and replies
 * to each batch. The thread exits if a job fails.
 */
import { on } from 'node:events';
import { parentPort } from 'node:worker_threads';
import { type ClusterCertificatesOptions, ensureClusterCertificates } from './cluster-certificates.ts';

if (!parentPort) throw new Error('this module runs only as a worker thread');
for await (const [jobs] of on(parentPort, 'message')) {
  for (const job of jobs as readonly ClusterCertificatesOptions[]) await ensureClusterCertificates(job);
  parentPort.postMessage('done');
}
