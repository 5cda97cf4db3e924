/**
 * A child process that renews the Lease of the node `busy` as a kubelet does, and blocks its main thread forever after
 * the second renewal.
 */
import { createApiClient, loadKubeconfig } from '@flotilla/api-client';
import { createLogger, systemClock } from '@flotilla/base';
import { keepNodeLease } from '@flotilla/kubelet';

const [kubeconfig = '', durationSeconds] = process.argv.slice(2);
const access = await loadKubeconfig(kubeconfig);
const { ca = '', cert = '', key = '' } = access.tls ?? {};
let renewals = 0;

await keepNodeLease(
  {
    client: createApiClient({ ...access, transport: 'rest' }),
    nodeName: 'busy',
    node: () => ({ apiVersion: 'v1', kind: 'Node', metadata: { name: 'busy', uid: 'none' }, spec: {} }),
    durationSeconds: Number(durationSeconds),
    // `threadAccess` is called after each renewal that the main thread makes, so it can count the renewals.
    threadAccess() {
      const block = (): void => void Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0);
      if (++renewals === 2) process.send?.(Date.now(), block);
      return { target: new URL(access.server).host, tls: { ca, cert, key } };
    },
    clock: systemClock,
    logger: createLogger({ component: 'kubelet', level: 'debug' }),
  },
  new AbortController().signal,
);
