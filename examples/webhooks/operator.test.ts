import assert from 'node:assert/strict';
import { test } from 'node:test';
import { configMaps } from 'flotilla/client';
import { startCluster } from 'flotilla/cluster';
import { operator } from './operator.js';
import { sites } from './site.js';

await test('a Site of the old version is converted, defaulted, published and protected', async (t) => {
  const cluster = await startCluster();
  t.after(() => cluster.close()); // fails if the operator lacked a permission
  const replica = await cluster.runOperator(operator);
  replica.failCalls({ kind: configMaps, verbs: ['patch'], times: 2 });

  const metadata = { namespace: 'default', name: 'blog' };
  await cluster.apply({ apiVersion: 'example.com/v1alpha1', kind: 'Site', metadata, spec: { domain: 'example.org' } });
  await cluster.ready('site/blog');
  const site = await cluster.client.resource(sites).get(metadata);
  assert.deepEqual(site.spec, { host: 'example.org', title: 'example.org' });
  await assert.rejects(cluster.client.resource(sites).update({ ...site, spec: { host: 'example.net' } }), /immutable/);
});
