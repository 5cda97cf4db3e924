/**
 * A controller manager as a process of its own, which tells its parent when it leads, and of each of its writes when it is sent. Told to,
 * it makes a ConfigMap `late` as a part of its term, and tells how that ended: `node telling-manager.js KUBECONFIG SERVER IDENTITY`.
 */
import {
  type ApiClient,
  type ResourceRef,
  type Transport,
  type WriteOptions,
  clientOver,
  createApiClient,
  isLeaderFenced,
  loadKubeconfig,
} from '@flotilla/api-client';
import { type Logger, silentLogger } from '@flotilla/base';
import { startControllers } from '@flotilla/controllers';

/** Times are those of the machine's clock, milliseconds. */
export type Told =
  | { readonly type: 'leads'; readonly atMs: number }
  | { readonly type: 'sent' }
  | { readonly type: 'late'; readonly how: string };

const [kubeconfig = '', server = '', identity = ''] = process.argv.slice(2);
const tell = (told: Told): void => void process.send?.(told);

function tellingClient({ transport }: ApiClient): ApiClient {
  /** Those of its last write, the fence of its term among them. */
  let known: WriteOptions = { fence: undefined };
  const told = <T>({ resource }: ResourceRef, options: WriteOptions, call: () => Promise<T>): Promise<T> => {
    if (resource === 'events' || resource === 'leases') return call();
    known = options;
    tell({ type: 'sent' });
    return call();
  };
  process.on('message', () => {
    const ref = { group: '', version: 'v1', resource: 'configmaps', namespace: 'default' };
    const late = { apiVersion: 'v1', kind: 'ConfigMap', metadata: { name: 'late', namespace: 'default' } };
    // A manager that is deposed gives up its calls; this one goes on to its end.
    transport.create(ref, late, { ...known, signal: undefined }).then(
      () => tell({ type: 'late', how: 'written' }),
      (error: unknown) => tell({ type: 'late', how: isLeaderFenced(error) ? 'fenced' : String(error) }),
    );
    tell({ type: 'late', how: 'sent' });
  });
  const telling: Transport = {
    ...transport,
    create: (ref, body, options) => told(ref, options, () => transport.create(ref, body, options)),
    update: (ref, body, options) => told(ref, options, () => transport.update(ref, body, options)),
    patch: (ref, patch, options) => told(ref, options, () => transport.patch(ref, patch, options)),
    delete: (ref, body, options) => told(ref, options, () => transport.delete(ref, body, options)),
  };
  return clientOver(telling, { fieldManager: identity, fence: undefined });
}

const logger: Logger = {
  ...silentLogger,
  info(message) {
    if (message === 'leading') tell({ type: 'leads', atMs: Date.now() });
  },
  child: () => silentLogger,
};

const credential = await loadKubeconfig(kubeconfig);
// A call outlives the pause: how it ends is what the test asks for.
const client = createApiClient({ ...credential, server, transport: 'grpc', timeoutMs: 600_000 });
const leaderElection = { ttlSeconds: 3 };
const controllers = await startControllers({ client: tellingClient(client), identity, leaderElection, logger });
const stop = async (): Promise<void> => {
  await controllers.close();
  client.close();
  process.disconnect();
};
process.once('SIGTERM', () => void stop());
process.once('disconnect', () => process.exit());
