/** Tests the deletion of stored values that can't be decrypted or decoded. */
import t from 'tap';
import { until } from '@flotilla/base/test/support/until';
import { createEtcdClient } from '@flotilla/store-client';
import { startCluster } from '../support/cluster.ts';
import { configMap, configMaps } from '../support/objects.ts';

const cluster = await startCluster();
t.teardown(() => cluster.stop());
const client = cluster.client();
const store = createEtcdClient({ endpoints: [cluster.etcd.endpoint] });
t.teardown(() => store.close());

const option = 'ignoreStoreReadErrorWithClusterBreakingPotential';
const unsafe = { [option]: true };
const corrupt = (name: string, value = 'k8s:enc:aesgcm:v1:lost:x') =>
  store.kv.put({ key: `/registry/configmaps/default/${name}`, value });

t.test('only an unsafe delete removes a corrupt object, and lists then work again', async (t) => {
  await corrupt('sealed');
  await corrupt('garbled', '{"metadata');
  t.equal((await client.remove(`${configMaps}/sealed`)).code, 500);
  t.equal((await client.remove(`${configMaps}/sealed?dryRun=All`, unsafe)).code, 200);
  t.equal((await client.remove(`${configMaps}/sealed`, { ...unsafe, dryRun: ['All'] })).code, 200);
  t.equal((await client.get(`${configMaps}/sealed`)).code, 500, 'a dry run removes nothing');
  t.match((await client.remove(`${configMaps}/sealed`, unsafe)).json, { status: 'Success' });
  t.equal((await client.remove(`${configMaps}/garbled?${option}=true`)).code, 200);
  t.equal((await client.remove(`${configMaps}/sealed`, unsafe)).code, 404);
  t.equal((await client.get(configMaps)).code, 200);
});

t.test('an unsafe delete never removes a readable object', async (t) => {
  await client.create(configMaps, configMap('sound'));
  t.match((await client.remove(`${configMaps}/sound`, unsafe)).json, { code: 409, message: /object is decodable/u });
  t.match((await client.remove(configMaps, unsafe)).json, { code: 422, message: /DELETECOLLECTION/u });
  for (const more of [{ gracePeriodSeconds: 0 }, { propagationPolicy: 'Orphan' }, { preconditions: {} }])
    t.match((await client.remove(`${configMaps}/sound`, { ...unsafe, ...more })).json, { code: 422 });
  t.equal((await client.get(`${configMaps}/sound`)).code, 200);
});

t.test('an unsafe delete needs its own verb in addition to `delete`', async (t) => {
  const rbac = '/apis/rbac.authorization.k8s.io/v1/namespaces/default';
  const rules = (...verbs: readonly string[]) => [{ apiGroups: [''], resources: ['configmaps'], verbs }];
  await client.create(`${rbac}/roles`, { metadata: { name: 'mend' }, rules: rules('delete') });
  await client.create(`${rbac}/rolebindings`, {
    metadata: { name: 'mend' },
    roleRef: { kind: 'Role', name: 'mend' },
    subjects: [{ kind: 'User', name: 'ann' }],
  });
  const ann = cluster.client(await cluster.authority.client('ann'));
  await until(async () => (await ann.remove(`${configMaps}/absent`)).code, { equals: 404 });
  await corrupt('guarded');
  const verb = 'unsafe-delete-ignore-read-errors';
  t.match((await ann.remove(`${configMaps}/guarded`, unsafe)).json, { code: 403, message: verb });
  await client.patch(`${rbac}/roles/mend`, { rules: rules('delete', verb) });
  await until(async () => (await ann.remove(`${configMaps}/guarded`, unsafe)).code, { equals: 200 });
});
