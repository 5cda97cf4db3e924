/** Provides an in-memory, single-member store for tests. */
import { startStore as startMember } from '@flotilla/store-server/embedded';
import { type EtcdClient, createEtcdClient, prefixRange } from '@flotilla/store-client';
import type { Test } from 'tap';

export async function startStore(t: Test): Promise<EtcdClient> {
  const store = await startMember({});
  const etcd = createEtcdClient({ endpoints: store.endpoints });
  t.teardown(async () => {
    etcd.close();
    await store.close();
  });
  return etcd;
}

export async function listKeys(etcd: EtcdClient, prefix = '/'): Promise<readonly string[]> {
  return (await etcd.kv.range(prefixRange(prefix))).kvs.map(({ key }) => Buffer.from(key).toString());
}
