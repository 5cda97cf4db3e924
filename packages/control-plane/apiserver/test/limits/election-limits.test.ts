/**
 * Tests the limits on store leases and election candidacies. They are not API objects, so they need separate limits.
 */
import { until } from '@flotilla/base/test/support/until';
import { createEtcdClient, prefixRange } from '@flotilla/store-client';
import { StatusCode, clampInteger, isRpcError } from '@flotilla/wire';
import t, { type Test } from 'tap';
import { startCluster } from '../support/cluster.ts';
import { type GrpcClient, grpcClient } from '../support/grpc.ts';

const cluster = await startCluster();
const store = createEtcdClient({ endpoints: [cluster.etcd.endpoint] });
t.teardown(() => {
  store.close();
  return cluster.stop();
});

async function connectAs(t: Test, user: string, groups = ['system:masters']): Promise<GrpcClient> {
  const client = grpcClient(cluster, await cluster.authority.client(user, groups));
  t.teardown(() => client.close());
  return client;
}

const countKeys = async (prefix: string): Promise<number> =>
  (await store.kv.range({ ...prefixRange(prefix), countOnly: true })).count;

/**
 * Makes `count` calls concurrently and returns how many succeeded. Throws if a call fails with a status other than
 * RESOURCE_EXHAUSTED.
 */
async function countGranted(count: number, call: (index: number) => Promise<unknown>): Promise<number> {
  const refused = (error: unknown): boolean => {
    if (isRpcError(error, StatusCode.RESOURCE_EXHAUSTED)) return false;
    throw error;
  };
  const results = await Promise.all(Array.from({ length: count }, (_, i) => call(i).then(() => true, refused)));
  return results.filter(Boolean).length;
}

t.test(
  'the edit ClusterRole does not let a user create an etcd-style lease or campaign in a leader election',
  async (t) => {
    const group = 'rbac.authorization.k8s.io';
    const bound = await cluster.client().create(`/apis/${group}/v1/namespaces/default/rolebindings`, {
      metadata: { name: 'editor' },
      roleRef: { apiGroup: group, kind: 'ClusterRole', name: 'edit' },
      subjects: [{ apiGroup: group, kind: 'User', name: 'editor' }],
    });
    t.equal(bound.code, 201);
    const { leases, elections } = await connectAs(t, 'editor', []);
    await t.rejects(leases.LeaseGrant({ TTL: 60 }), { message: /forbidden/ });
    await t.rejects(elections.Campaign({ name: Buffer.from('x'), lease: 1 }), { message: /forbidden/ });
  },
);

t.test('LeaseGrant caps the TTL of a lease at one hour and returns the capped TTL', async (t) => {
  const { leases } = await connectAs(t, 'patient');
  t.equal(clampInteger((await leases.LeaseGrant({ TTL: 90 })).TTL), 90);
  for (const asked of [3599, 3600, 3601])
    t.equal(clampInteger((await leases.LeaseGrant({ TTL: asked })).TTL), Math.min(asked, 3600));
  const { ID, TTL } = await leases.LeaseGrant({ TTL: 1_000_000_000 });
  t.equal(clampInteger(TTL), 3600);
  t.equal(clampInteger((await leases.LeaseTimeToLive({ ID })).grantedTTL), 3600);
});

t.test('the ServiceAccounts of one namespace can together hold at most 256 etcd-style leases', async (t) => {
  const first = await connectAs(t, 'system:serviceaccount:shop:first');
  const second = await connectAs(t, 'system:serviceaccount:shop:second');
  const { ID } = await first.leases.LeaseGrant({ TTL: 600 });
  t.equal(await countGranted(300, () => second.leases.LeaseGrant({ TTL: 600 })), 255);
  t.equal(await countKeys('/flotilla/grants/system%3Aserviceaccount%3Ashop%3A'), 256);
  await t.rejects(first.leases.LeaseGrant({ TTL: 600 }), { message: /may have at most 256 leases/ });
  const neighbour = await connectAs(t, 'system:serviceaccount:shop-2:first');
  await t.resolves(neighbour.leases.LeaseGrant({ TTL: 600 }));
  await first.leases.LeaseRevoke({ ID });
  await t.resolves(second.leases.LeaseGrant({ TTL: 600 }));
});

t.test('Campaign and Proclaim reject an election value larger than 4 KiB', async (t) => {
  const { leases, elections } = await connectAs(t, 'wordy');
  const campaign = { name: Buffer.from('wordy'), lease: (await leases.LeaseGrant({ TTL: 600 })).ID };
  const tooLarge = { message: /at most 4096 bytes/ };
  await t.rejects(elections.Campaign({ ...campaign, value: Buffer.alloc(4097) }), tooLarge);
  const { leader = null } = await elections.Campaign({ ...campaign, value: Buffer.alloc(4096) });
  await t.rejects(elections.Proclaim({ leader, value: Buffer.alloc(4097) }), tooLarge);
});

t.test('a user can be a candidate in at most 256 elections at a time', async (t) => {
  const { leases, elections } = await connectAs(t, 'ambitious');
  const { ID } = await leases.LeaseGrant({ TTL: 600 });
  t.equal(await countGranted(270, (i) => elections.Campaign({ name: Buffer.from(`office-${i}`), lease: ID })), 256);
  t.equal(await countKeys('/flotilla/elections/office-'), 256);
  await leases.LeaseRevoke({ ID });
});

t.test(
  'the API server keeps a record of the last leader for at most 1024 ended elections, preferring the most recent elections',
  async (t) => {
    const { leases, elections } = await connectAs(t, 'steady');
    const win = async (name: string) =>
      elections.Campaign({ name: Buffer.from(name), lease: (await leases.LeaseGrant({ TTL: 600 })).ID });
    await win('still-led');
    for (let batch = 0; batch < 11; batch++) {
      const keys = Array.from({ length: 100 }, (_, i) => `/flotilla/leaders/past-${batch}-${i}`);
      await store.kv.txn({ success: keys.map((key) => ({ type: 'put', key, value: '1' })) });
    }
    const { leader } = await win('just-ended');
    await leases.LeaseRevoke({ ID: leader?.lease ?? null });
    const contested = await countKeys('/flotilla/elections/');
    await until(async () => (await countKeys('/flotilla/leaders/')) <= 1024 + contested);
    t.equal(await countKeys('/flotilla/leaders/'), 1024 + contested, 'and for no fewer');
    t.equal(await countKeys('/flotilla/leaders/still-led'), 1);
    t.equal(await countKeys('/flotilla/leaders/past-10-'), 100);
    t.equal(clampInteger((await win('just-ended')).previous_rev), clampInteger(leader?.rev));
  },
);
