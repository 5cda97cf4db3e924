/**
 * A child process that campaigns in a leader election with the published `flotilla/client`. On a message from its
 * parent, it blocks its main thread or makes a write.
 */
import { configMaps, createApiClient, createLeaderElector, loadKubeconfig } from 'flotilla/client';

export type Order = { readonly type: 'block'; readonly ms: number } | { readonly type: 'write' };

export type Report =
  | { readonly type: 'started-leading' | 'stopped-leading' | 'blocking' }
  | { readonly type: 'wrote'; readonly fence: number };

export interface CandidateSettings {
  readonly kubeconfig: string;
  /** The address of the API server, as `host:port`. */
  readonly server: string;
  readonly otherApiServers: readonly string[];
  readonly storeMember?: { readonly target: string; readonly files: Readonly<Record<'ca' | 'cert' | 'key', string>> };
  readonly election: string;
  readonly identity: string;
  readonly ttlSeconds: number;
}

const settings = JSON.parse(process.argv[2] ?? '') as CandidateSettings;
const { kubeconfig, server, otherApiServers, storeMember, election, identity, ttlSeconds } = settings;
const report = (message: Report): void => void process.send?.(message);
process.on('disconnect', () => process.exit());

await createLeaderElector({
  client: createApiClient({ ...(await loadKubeconfig(kubeconfig)), server: `https://${server}`, transport: 'grpc' }),
  name: election,
  identity,
  ttlSeconds,
  replication: { isSoleReplica: () => false, otherApiServers: () => otherApiServers, storeMember },
  endsTermOnExpiry: false,
  async onStartedLeading({ client, signal }) {
    const obey = async (order: Order): Promise<void> => {
      if (order.type === 'block') {
        report({ type: 'blocking' });
        return void Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, order.ms);
      }
      const metadata = { namespace: 'default', generateName: `${election}-` };
      await client.resource(configMaps).create({ apiVersion: 'v1', kind: 'ConfigMap', metadata });
      report({ type: 'wrote', fence: client.fence?.createRevision ?? 0 });
    };
    process.on('message', (order) => void obey(order as Order));
    report({ type: 'started-leading' });
    await new Promise((resolve) => signal.addEventListener('abort', resolve));
    process.removeAllListeners('message');
    report({ type: 'stopped-leading' });
  },
}).run(new AbortController().signal);
