/**
 * A controller manager in a child process, which reports to its parent when it becomes the leader and when it sends a
 * write. On a message from the parent, it creates the ConfigMap `late` with its term's fencing token, and reports the
 * outcome.
 *
 * Usage: `node reporting-manager.js KUBECONFIG SERVER IDENTITY TTL`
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

export type Report =
  | { readonly type: 'leads' }
  | { readonly type: 'sent' }
  | { readonly type: 'late'; readonly how: string };

const [kubeconfig = '', server = '', identity = '', ttl = ''] = process.argv.slice(2);
const report = (message: Report): void => void process.send?.(message);

function reportingClient({ transport }: ApiClient): ApiClient {
  /** The options of the manager's last write, which include the fence of its term. */
  let known: WriteOptions = { fence: undefined };
  const reported = <T>({ resource }: ResourceRef, options: WriteOptions, call: () => Promise<T>): Promise<T> => {
    if (resource === 'events' || resource === 'leases') return call();
    known = options;
    report({ type: 'sent' });
    return call();
  };
  process.on('message', () => {
    const ref = { group: '', version: 'v1', resource: 'configmaps', namespace: 'default' };
    const late = { apiVersion: 'v1', kind: 'ConfigMap', metadata: { name: 'late', namespace: 'default' } };
    // Drop the abort signal. A deposed manager aborts its calls, but this call must run to completion.
    transport.create(ref, late, { ...known, signal: undefined }).then(
      () => report({ type: 'late', how: 'written' }),
      (error: unknown) => report({ type: 'late', how: isLeaderFenced(error) ? 'fenced' : String(error) }),
    );
    report({ type: 'late', how: 'sent' });
  });
  const reporting: Transport = {
    ...transport,
    create: (ref, body, options) => reported(ref, options, () => transport.create(ref, body, options)),
    update: (ref, body, options) => reported(ref, options, () => transport.update(ref, body, options)),
    patch: (ref, patch, options) => reported(ref, options, () => transport.patch(ref, patch, options)),
    delete: (ref, body, options) => reported(ref, options, () => transport.delete(ref, body, options)),
  };
  return clientOver(reporting, { fieldManager: identity, fence: undefined });
}

const logger: Logger = {
  ...silentLogger,
  info(message) {
    if (message === 'leading') report({ type: 'leads' });
  },
  child: () => silentLogger,
};

const credential = await loadKubeconfig(kubeconfig);
// The long timeout lets a call outlast the time for which the test pauses this process, because the test checks how
// that call ends.
const client = createApiClient({ ...credential, server, transport: 'grpc', timeoutMs: 600_000 });
const leaderElection = { ttlSeconds: Number(ttl) };
const controllers = await startControllers({ client: reportingClient(client), identity, leaderElection, logger });
const stop = async (): Promise<void> => {
  await controllers.close();
  client.close();
  process.disconnect();
};
process.once('SIGTERM', () => void stop());
process.once('disconnect', () => process.exit());
