/** The thread behind `certificate-maker.ts`. It does the jobs in the order of their arrival, and answers each one. A failed job ends it. */
import { on } from 'node:events';
import { parentPort } from 'node:worker_threads';
import { type ClusterCertificatesOptions, ensureClusterCertificates } from './cluster-certificates.ts';

if (!parentPort) throw new Error('this module runs only as a thread');
for await (const [job] of on(parentPort, 'message')) {
  await ensureClusterCertificates(job as ClusterCertificatesOptions);
  parentPort.postMessage('done');
}
