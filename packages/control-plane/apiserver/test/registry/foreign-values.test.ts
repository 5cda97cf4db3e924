/**
 * Tests that the API server can use etcd data written by kube-apiserver. The stored values and the expected responses
 * were recorded from Kubernetes 1.34.3.
 */
import { readFileSync } from 'node:fs';
import { createEtcdClient } from '@flotilla/store-client';
import t from 'tap';
import { startCluster } from '../support/cluster.ts';
import { configMap, configMaps } from '../support/objects.ts';

interface Recorded {
  readonly key: string;
  /** The value stored in etcd, base64-encoded. */
  readonly value: string;
  readonly path: string;
  readonly answer: object;
}

const recorded = readFileSync(new URL('../../test/registry/kube-apiserver-values.jsonl', import.meta.url), 'utf8')
  .trim()
  .split('\n')
  .map((line) => JSON.parse(line) as Recorded);

const cluster = await startCluster({ serviceClusterIpRange: '10.96.0.0/12' });
const store = createEtcdClient({ endpoints: [cluster.etcd.endpoint] });
t.teardown(async () => {
  store.close();
  await cluster.stop();
});
for (const { key, value } of recorded) await store.kv.put({ key, value: Buffer.from(value, 'base64') });
for (const key of ['services/specs/default/bad', 'servicecidrs/bad', 'ipaddresses/bad', 'configmaps/default/b-bad'])
  await store.kv.put({ key: `/registry/${key}`, value: 'k8s\0\n\u007f' });
const client = cluster.client(cluster.admin, await cluster.another());

t.test(
  'objects that kube-apiserver stored as protobuf or in beta versions are served identically and can be updated',
  async (t) => {
    for (const { path, answer } of recorded) {
      const { json } = await client.get(path);
      const { resourceVersion: _, ...metadata } = json.metadata;
      t.same({ ...json, metadata }, answer, path);
      t.equal((await client.patch(path, { metadata: { labels: { moved: 'yes' } } })).code, 200);
    }
  },
);

t.test('a list or a watch fails if it would omit an undecodable object', async (t) => {
  for (const name of ['a', 'b', 'c']) await client.create(configMaps, configMap(name));
  const { resourceVersion } = (await client.get(`${configMaps}/c`)).json.metadata;
  for (const query of ['', 'limit=1', `resourceVersion=${resourceVersion}&resourceVersionMatch=Exact`, 'watch=1'])
    t.match(
      await client.get(`${configMaps}?${query}`),
      { code: 500, text: '/registry/configmaps/default/b-bad' },
      query,
    );
  t.equal((await client.get(`${configMaps}?fieldSelector=metadata.name%3Da`)).code, 200);
  t.equal((await client.get('/api/v1/namespaces/kube-system/configmaps')).code, 200);
  t.equal((await client.get(`${configMaps}/b-bad`)).code, 500);
  const service = { metadata: { name: 'new' }, spec: { ports: [{ port: 80 }] } };
  t.equal((await client.create('/api/v1/namespaces/default/services', service)).code, 201);
});

t.test('an object that becomes undecodable ends its watches, and is not reported as deleted', async (t) => {
  const path = '/api/v1/namespaces/kube-public/configmaps';
  const { resourceVersion } = (await client.create(path, configMap('kept'))).json.metadata;
  const types: string[] = [];
  for await (const { type } of client.watch(`${path}?watch=1&fieldSelector=metadata.name%3Dkept`)) {
    types.push(type);
    if (types.length > 1) break;
    await store.kv.put({ key: '/registry/configmaps/kube-public/kept', value: 'k8s:enc:aesgcm:v1:lost:' });
  }
  t.strictSame(types, ['ADDED']);
  t.match((await client.get(`${path}?watch=1&resourceVersion=${resourceVersion}`)).json, { object: { code: 410 } });
});
