/**
 * Tests what a newly started API server provides: the system namespaces, the health endpoints and the version endpoint.
 */
import { until } from '@flotilla/base/test/support/until';
import t from 'tap';
import { startCluster } from '../support/cluster.ts';

const cluster = await startCluster();
t.teardown(() => cluster.stop());
const client = cluster.client();

t.test('the system namespaces exist as soon as the API server has started', async (t) => {
  const { code, json } = await client.get('/api/v1/namespaces');
  t.equal(code, 200);
  const names = json.items.map(({ metadata }) => metadata.name);
  t.strictSame(names, ['default', 'kube-node-lease', 'kube-public', 'kube-system']);
});

t.test('the API server serves /healthz, /livez, /readyz and /version', async (t) => {
  for (const path of ['/healthz', '/livez', '/readyz', '/readyz/etcd'])
    t.equal((await client.get(path)).text, 'ok', path);
  t.match((await client.get('/readyz?verbose')).text, '[+]etcd ok');
  t.equal((await client.get('/readyz/constructor')).code, 404);
  t.match((await client.get('/version')).json, { major: '1', minor: '37' });
});

t.test('the API server recreates a deleted system namespace', async (t) => {
  const path = '/api/v1/namespaces/kube-node-lease';
  const { metadata } = (await client.send(path, { method: 'DELETE' })).json;
  const body = { metadata, spec: { finalizers: [] } };
  t.equal((await client.send(`${path}/finalize`, { method: 'PUT', body })).code, 200);
  await until(async () => (await client.get(path)).code, { equals: 200 });
  t.not((await client.get(path)).json.metadata.uid, metadata.uid);
});
