/** Makes certificates on a thread. A first start needs fifteen or more, which take as long as the start of an API server. */
import { on } from 'node:events';
import { Worker } from 'node:worker_threads';
import { markHandled } from '@flotilla/base';
import type { ClusterCertificatesOptions } from './cluster-certificates.ts';

export interface CertificateMaker {
  /** Does what `ensureClusterCertificates` does, after all earlier jobs. A job fails when an earlier one has failed. */
  ensure(job: ClusterCertificatesOptions): Promise<void>;
  /** Waits for the jobs, so that no file is left half made, and ends the thread. */
  close(): Promise<void>;
}

export function openCertificateMaker(): CertificateMaker {
  const worker = new Worker(new URL('./certificate-thread.js', import.meta.url), { execArgv: [] });
  const answers = on(worker, 'message');
  let last = Promise.resolve();
  return {
    ensure(job) {
      worker.postMessage(job);
      last = last.then(async () => void (await answers.next()));
      // The caller may wait for other things first.
      markHandled(last);
      return last;
    },
    async close() {
      await Promise.allSettled([last]);
      await worker.terminate();
    },
  };
}
