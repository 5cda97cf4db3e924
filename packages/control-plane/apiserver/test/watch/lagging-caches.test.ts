/**
 * Tests that an API server may allow a request based on its cache, but never rejects one based on a stale cache. A
 * server that has not yet received a write must not reject a request that this write makes valid.
 */
import { generateKeyPairSync } from 'node:crypto';
import { setTimeout } from 'node:timers/promises';
import t from 'tap';
import { type Response, restClient, startCluster } from '../support/cluster.ts';
import { cuttable } from '../support/cut.ts';
import { configMaps, pod, pods } from '../support/objects.ts';

const { privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
const signingKey = privateKey.export({ type: 'pkcs8', format: 'pem' }).toString();
const cluster = await startCluster({
  serviceAccounts: { issuers: ['https://issuer.example.com'], keys: [signingKey], signingKey },
});
const line = await cuttable(cluster.etcd.endpoint);
const lagging = await cluster.another({ etcdServers: [line.endpoint] });
t.teardown(async () => {
  await cluster.stop();
  await line.close();
});
const [admin, lateAdmin] = [cluster.client(), cluster.client(cluster.admin, lagging)];
const inDefault = (plural: string): string => `/api/v1/namespaces/default/${plural}`;

/**
 * Sends a request to the lagging API server twice and returns both status codes: once before `change`, and once while
 * the store's notification of the change is held back.
 */
async function codesAround(change: () => Promise<unknown>, ask: () => Promise<Response>): Promise<readonly number[]> {
  const before = await ask();
  line.hold();
  await change();
  const after = ask();
  // This wait gives the server time to reject the request wrongly from its stale cache, which needs no response from
  // the store.
  await Promise.race([after, setTimeout(300)]);
  line.mend();
  return [before.code, (await after).code];
}

t.test('an API server with a stale cache allows a request that a new ClusterRoleBinding permits', async (t) => {
  const jane = cluster.client(await cluster.authority.client('jane'), lagging);
  const bind = () =>
    admin.create('/apis/rbac.authorization.k8s.io/v1/clusterrolebindings', {
      metadata: { name: 'jane' },
      roleRef: { kind: 'ClusterRole', name: 'cluster-admin' },
      subjects: [{ kind: 'User', name: 'jane' }],
    });
  t.strictSame(await codesAround(bind, () => jane.get(configMaps)), [403, 200]);
});

t.test(
  'an API server with a stale cache lets a kubelet read a Secret that a new pod on its node references',
  async (t) => {
    const kubelet = cluster.client(await cluster.authority.client('system:node:n1', ['system:nodes']), lagging);
    await admin.create(inDefault('secrets'), { metadata: { name: 's' } });
    const place = () => admin.create(pods, pod('p', { nodeName: 'n1', imagePullSecrets: [{ name: 's' }] }));
    t.strictSame(await codesAround(place, () => kubelet.get(inDefault('secrets/s'))), [403, 200]);
  },
);

t.test('an API server with a stale cache accepts the token of a new ServiceAccount', async (t) => {
  const bearer = restClient(lagging.address, cluster.authority.ca, undefined);
  t.teardown(() => bearer.close());
  const issue = async (name: string): Promise<string> => {
    await admin.create(inDefault('serviceaccounts'), { metadata: { name } });
    const { json } = await admin.create(inDefault(`serviceaccounts/${name}/token`), { spec: {} });
    return (json.status as unknown as { token: string }).token;
  };
  let token = await issue('first');
  const ask = () => bearer.send('/api', { headers: { authorization: `Bearer ${token}` } });
  t.strictSame(await codesAround(async () => (token = await issue('second')), ask), [200, 200]);
});

t.test('an API server with a stale cache admits a pod that uses a new PriorityClass', async (t) => {
  const make = () => admin.create('/apis/scheduling.k8s.io/v1/priorityclasses', { metadata: { name: 'c' }, value: 1 });
  const ask = () => lateAdmin.create(pods, pod('urgent', { priorityClassName: 'c' }));
  t.strictSame(await codesAround(make, ask), [403, 201]);
});

t.test(
  "an API server with a stale cache admits a pod that needs a new LimitRange's defaults to satisfy its ResourceQuota",
  async (t) => {
    const hard = { 'limits.cpu': '9' };
    await lateAdmin.create(inDefault('resourcequotas'), { metadata: { name: 'q' }, spec: { hard } });
    await lateAdmin.patch(inDefault('resourcequotas/q/status'), { status: { hard, used: { 'limits.cpu': '0' } } });
    const limits = [{ type: 'Container', default: { cpu: '1' } }];
    const make = () => admin.create(inDefault('limitranges'), { metadata: { name: 'l' }, spec: { limits } });
    t.strictSame(await codesAround(make, () => lateAdmin.create(pods, pod('plain'))), [403, 201]);
  },
);
