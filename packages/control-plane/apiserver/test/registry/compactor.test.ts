/** Tests the compactor, with which API servers discard old revisions from the store. */
import { type Clock, createManualClock, silentLogger } from '@flotilla/base';
import { until } from '@flotilla/base/test/support/until';
import { createEtcdClient } from '@flotilla/store-client';
import t from 'tap';
import { runCompactor } from '../../dist/store/compactor.js';
import { startCluster } from '../support/cluster.ts';
import { configMap, configMaps } from '../support/objects.ts';

const cluster = await startCluster({ compactionIntervalMs: 100 });
t.teardown(() => cluster.stop());

t.test(
  'API servers compact the store periodically, after which a list at an old resourceVersion gets 410',
  async (t) => {
    await cluster.another();
    const client = cluster.client();
    const { json } = await client.create(configMaps, configMap('old'));
    await client.patch(`${configMaps}/old`, { data: { a: '1' } });
    const exact = `${configMaps}?resourceVersionMatch=Exact&resourceVersion=${json.metadata.resourceVersion}`;
    await until(async () => (await client.get(exact)).code, { equals: 410 });
    t.equal((await client.get(`${configMaps}/old`)).json.data['a'], '1');
    const store = createEtcdClient({ endpoints: [cluster.etcd.endpoint] });
    const { kvs } = await store.kv.range({ key: 'compact_rev_key' });
    store.close();
    t.ok(Number(Buffer.from(kvs[0]?.value ?? '').toString()) > 0, 'under the key that kube-apiserver uses');
  },
);

t.test('the compactor compacts a fast-growing store before the compaction interval has elapsed', async (t) => {
  const own = await startCluster();
  const client = createEtcdClient({ endpoints: [own.etcd.endpoint] });
  const manual = createManualClock();
  let onSleep = (): void => {};
  const clock: Clock = { ...manual, after: (...timer) => (onSleep(), manual.after(...timer)) };
  const nextCheck = (): Promise<unknown> =>
    Promise.all([new Promise<void>((resolve) => (onSleep = resolve)), manual.advance(5_000)]);
  const ending = new AbortController();
  const running = runCompactor({ client, clock, logger: silentLogger, intervalMs: 300_000 }, ending.signal);
  t.teardown(async () => {
    ending.abort();
    await running;
    client.close();
    await own.stop();
  });
  const grow = async (mebibytes: number): Promise<void> => {
    for (let i = 0; i < mebibytes; i++) await client.kv.put({ key: 'large', value: Buffer.alloc(1024 ** 2, i) });
  };

  await nextCheck();
  await grow(70);
  await nextCheck();
  await t.resolves(client.kv.range({ key: 'large', revision: 2 }), 'not yet');
  await grow(90);
  await nextCheck();
  await t.rejects(client.kv.range({ key: 'large', revision: 2 }), { message: /compacted/ });
});
