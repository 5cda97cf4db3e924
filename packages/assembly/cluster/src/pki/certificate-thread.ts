/** The thread behind `certificate-maker.ts`. It replies to each batch of jobs, in order. A failed job ends it. */
import { on } from 'node:events';
import { parentPort } from 'node:worker_threads';
import { type ClusterCertificatesOptions, ensureClusterCertificates } from './cluster-certificates.ts';

if (!parentPort) throw new Error('this module runs only as a worker thread');
for await (const [jobs] of on(parentPort, 'message')) {
  for (const job of jobs as readonly ClusterCertificatesOptions[]) await ensureClusterCertificates(job);
  parentPort.postMessage('done');
}
