/**
 * Tests the fencing of a deposed leader. The leader's write is held back in a proxy until another candidate leads, and
 * is then released. It has valid credentials, uses the same connection and has a current resourceVersion, so only the
 * fence can stop it.
 */
import { join } from 'node:path';
import { fullSizeOnly } from '@flotilla/base/test/support/test-run';
import { type EndpointSlice, endpointSlices } from '@flotilla/api';
import {
  type ApiClient,
  type LeaderTerm,
  createApiClient,
  createLeaderElector,
  isLeaderFenced,
  loadKubeconfig,
} from '@flotilla/api-client';
import { createEtcdClient } from '@flotilla/store-client';
import t from 'tap';
import { type Cluster, type Teardown, startCluster } from '../../support/cluster.ts';
import { startHoldingProxy } from './holding-proxy.ts';
import { mutatedEnvironment } from './mutation.ts';

/**
 * The election that the candidates campaign in. They use the controller manager's credential, which is the only one
 * allowed in this election.
 */
const election = 'kube-controller-manager';
const at = { namespace: 'default', name: 'guarded' };
const storeKey = '/registry/endpointslices/default/guarded';

/** The cluster has only the store and one API server, because the test runs its own candidates. */
const shape = { storeMembers: 1, apiServers: 1, schedulers: 0, controllers: 0, kubelets: 0 };

/**
 * Environment variables that disable fencing. They mutate the API server's code, so that its store transactions omit
 * the comparisons that reject a deposed leader. They are computed even in test runs that do not use them, so that CI
 * notices when the mutation no longer matches the code.
 */
const withoutFencing = mutatedEnvironment({ find: String.raw`\.\.\.guard\d*\.compares`, replace: '' });

async function openClient(t: Teardown, cluster: Cluster, address: string): Promise<ApiClient> {
  const credential = await loadKubeconfig(join(cluster.state, 'kubeconfigs/controllers'));
  const client = createApiClient({ ...credential, server: `https://${address}`, transport: 'grpc' });
  t.teardown(() => client.close());
  return client;
}

/**
 * Campaigns in the election, and resolves with the term as soon as this candidate leads. It keeps leading until the
 * test ends.
 */
function lead(t: Teardown, client: ApiClient, identity: string): Promise<LeaderTerm> {
  const over = new AbortController();
  return new Promise((resolve, reject) => {
    const elector = createLeaderElector({
      client,
      name: election,
      identity,
      ttlSeconds: 2,
      onStartedLeading(term) {
        resolve(term);
        return new Promise((ended) => term.signal.addEventListener('abort', () => ended(), { once: true }));
      },
    });
    const running = elector.run(over.signal).catch(reject);
    t.teardown(async () => {
      over.abort();
      await running;
    });
  });
}

interface HeldWrite {
  /** The outcome of the held write: `written`, `fenced`, or any other error that it threw. */
  readonly result: unknown;
  readonly revisionBefore: number;
  readonly revisionAfter: number;
}

async function writeAfterLosing(t: Teardown, cluster: Cluster): Promise<HeldWrite> {
  const address = cluster.running().apiServers[0]?.endpoint ?? '';
  const proxy = await startHoldingProxy(t, address);
  const first = await lead(t, await openClient(t, cluster, proxy.address), 'first');
  const guarded: EndpointSlice = {
    apiVersion: 'discovery.k8s.io/v1',
    kind: 'EndpointSlice',
    metadata: at,
    addressType: 'IPv4',
    endpoints: [],
    ports: [],
  };
  const created = await first.client.resource(endpointSlices).create(guarded);
  const etcd = createEtcdClient(cluster.store);
  t.teardown(() => etcd.close());
  const modRevision = async (): Promise<number> => (await etcd.kv.range({ key: storeKey })).kvs[0]?.modRevision ?? 0;
  const revisionBefore = await modRevision();

  proxy.hold();
  const write = first.client.resource(endpointSlices).update({
    ...created,
    endpoints: [{ addresses: ['127.0.0.1'] }],
  });
  const outcome = write.then(
    () => 'written',
    (error: unknown) => (isLeaderFenced(error) ? 'fenced' : error),
  );
  await lead(t, await openClient(t, cluster, address), 'second');
  proxy.release();
  return { result: await outcome, revisionBefore, revisionAfter: await modRevision() };
}

t.test("a deposed leader's write is rejected with LeaderFenced, and changes nothing", async (t) => {
  const cluster = await startCluster(t, shape);
  const { result, revisionBefore, revisionAfter } = await writeAfterLosing(t, cluster);
  t.equal(result, 'fenced');
  t.ok(revisionBefore > 0);
  t.equal(revisionAfter, revisionBefore, 'the mod revision did not move');
});

t.test(
  "a deposed leader's write succeeds once the fencing check is removed from the API server, which shows that this check is what stops it",
  fullSizeOnly,
  async (t) => {
    const cluster = await startCluster(t, { ...shape, env: withoutFencing });
    const { result, revisionBefore, revisionAfter } = await writeAfterLosing(t, cluster);
    t.equal(result, 'written', 'so it is the compare that stops it');
    t.ok(revisionAfter > revisionBefore);
  },
);
