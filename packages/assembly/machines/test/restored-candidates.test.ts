/** Tests that a restore revokes the leases of the old cluster's leader election candidates. */
import { OperatingError } from '@flotilla/base';
import { startStore } from '@flotilla/store-server/embedded';
import { openStoreClient } from '@flotilla/cluster/observe';
import t from 'tap';
import { revokeRestoredCandidates } from '../dist/snapshots/new-store.js';

t.test(
  "revokeRestoredCandidates revokes the leases of the old cluster's election candidates, and no other leases",
  async (t) => {
    const store = await startStore();
    const etcd = openStoreClient({ endpoints: store.endpoints.map((one) => `http://${one}`), tls: undefined });
    t.teardown(async () => {
      etcd.close();
      await store.close();
    });
    const putWithOneLease = async (...keys: readonly string[]): Promise<void> => {
      const { id: lease } = await etcd.lease.grant({ ttlSeconds: 3_600 });
      for (const key of keys) await etcd.kv.put({ key, lease });
    };
    const readAll = () => etcd.kv.range({ key: '/', rangeEnd: '0' });
    await putWithOneLease('/registry/events/a');
    await putWithOneLease('/flotilla/elections/first/old', '/flotilla/elections/second/old');
    const { revision } = (await readAll()).header;
    await putWithOneLease('/flotilla/elections/first/new');

    await revokeRestoredCandidates(etcd, revision, new AbortController().signal);
    const keys = (await readAll()).kvs.map(({ key }) => Buffer.from(key).toString());
    t.strictSame(keys, ['/flotilla/elections/first/new', '/registry/events/a']);
  },
);

t.test('revokeRestoredCandidates skips keys without a lease, and fails if a lease cannot be revoked', async (t) => {
  const kvs = [0n, 7n].map((lease) => ({ lease, createRevision: 1 }));
  const etcd = {
    kv: { range: () => Promise.resolve({ kvs }) },
    lease: { revoke: (id: bigint) => Promise.reject(new OperatingError('ETCD_TIMEOUT', `lease ${id} is kept`)) },
  };
  await t.rejects(revokeRestoredCandidates(etcd as never, 1, new AbortController().signal), {
    message: 'lease 7 is kept',
  });
});
