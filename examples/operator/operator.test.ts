import assert from 'node:assert/strict';
import { test } from 'node:test';
import { secrets } from 'flotilla/client';
import { startCluster } from 'flotilla/cluster';
import { buckets } from './bucket.js';
import { type Provider, runOperator } from './operator.js';

await test('a Bucket is provisioned despite an outage, resized, and cleaned up', async (t) => {
  const quotas = new Map<string, number>();
  let calls = 0;
  const provider: Provider = {
    async ensureBucket(id, quotaGiB) {
      if (++calls === 1) throw new Error('the provider is unavailable');
      quotas.set(id, quotaGiB);
      return { url: `https://storage.example.com/${id}` };
    },
    deleteBucket: async (id) => void quotas.delete(id),
  };
  const cluster = await startCluster();
  await cluster.apply(buckets.definition);
  const stop = new AbortController();
  const operator = runOperator(provider, { client: cluster.client, signal: stop.signal });
  t.after(async () => {
    stop.abort();
    await operator;
    await cluster.close();
  });

  const shop = await cluster.namespace('shop');
  for (const quotaGiB of [10, 20]) {
    await shop.apply({ apiVersion: 'example.com/v1', kind: 'Bucket', metadata: { name: 'logs' }, spec: { quotaGiB } });
    await shop.ready('bucket/logs');
    assert.deepEqual([...quotas.values()], [quotaGiB]);
  }
  const secret = await cluster.client.resource(secrets).get({ namespace: 'shop', name: 'logs-bucket' });
  assert.match(atob(secret.data?.url ?? ''), /^https:/);

  await shop.delete(); // waits for the finalizer
  assert.equal(quotas.size, 0);
});
