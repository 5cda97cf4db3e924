/**
 * Tests the controllers for default ServiceAccounts, the root CA ConfigMap, token Secrets, bootstrap tokens and
 * aggregated ClusterRoles.
 */
import { generateKeyPairSync } from 'node:crypto';
import {
  type ClusterRole,
  type PolicyRule,
  type Secret,
  clusterRoles,
  configMaps,
  namespaces,
  secrets,
  serviceAccounts,
} from '@flotilla/api';
import t from 'tap';
import { startCluster } from './support/cluster.ts';

const serviceAccountKey = generateKeyPairSync('ec', { namedCurve: 'P-256' })
  .privateKey.export({ type: 'pkcs8', format: 'pem' })
  .toString();

t.test(
  'each namespace gets a default ServiceAccount and a kube-root-ca.crt ConfigMap, which are restored if deleted or changed',
  async (t) => {
    const cluster = await startCluster({ nodes: 0 });
    const { client } = cluster;
    await client
      .resource(namespaces)
      .create({ apiVersion: 'v1', kind: 'Namespace', metadata: { name: 'team' } } as never);
    await cluster.startControllers({ rootCa: 'PEM' });
    await cluster.run(500);
    const [account, authority] = [
      { namespace: 'team', name: 'default' },
      { namespace: 'team', name: 'kube-root-ca.crt' },
    ] as const;
    t.ok(await client.resource(serviceAccounts).get(account));
    t.same((await client.resource(configMaps).get(authority)).data, { 'ca.crt': 'PEM' });

    await client.resource(serviceAccounts).delete(account);
    await client
      .resource(configMaps)
      .patch(authority, { type: 'application/merge-patch+json', body: { data: { x: 'y' } } });
    await cluster.run(500);
    t.ok(await client.resource(serviceAccounts).get(account), 'it comes back');
    t.same((await client.resource(configMaps).get(authority)).data, { 'ca.crt': 'PEM' }, 'and says what is right');
    await cluster.close();
  },
);

t.test('a service-account-token Secret is filled with a token, and is deleted with its ServiceAccount', async (t) => {
  const cluster = await startCluster({ nodes: 0 });
  const { client } = cluster;
  const at = { namespace: 'default', name: 'robot' };
  await cluster.startControllers({ rootCa: 'PEM', serviceAccountKey });
  await client.resource(serviceAccounts).create({ apiVersion: 'v1', kind: 'ServiceAccount', metadata: at });
  const annotations = { 'kubernetes.io/service-account.name': 'robot' };
  const type = 'kubernetes.io/service-account-token';
  await client.resource(secrets).create({ apiVersion: 'v1', kind: 'Secret', metadata: { ...at, annotations }, type });
  const secretOf = (): Promise<Secret> => client.resource(secrets).get(at);
  // Poll for the token, because signing runs in real time and not on the manual clock.
  while ((await secretOf()).data?.['token'] === undefined) await cluster.run(100);
  const { data = {}, metadata } = await secretOf();
  const [, payload = ''] = Buffer.from(data['token'] ?? '', 'base64')
    .toString()
    .split('.');
  const claims = JSON.parse(Buffer.from(payload, 'base64url').toString()) as Record<string, unknown>;
  t.match(claims, {
    iss: 'kubernetes/serviceaccount',
    sub: 'system:serviceaccount:default:robot',
    'kubernetes.io/serviceaccount/secret.name': 'robot',
    'kubernetes.io/serviceaccount/service-account.uid': metadata.annotations?.['kubernetes.io/service-account.uid'],
  });
  t.equal(Buffer.from(data['ca.crt'] ?? '', 'base64').toString(), 'PEM');
  await client.resource(serviceAccounts).delete(at);
  await cluster.run(500);
  await t.rejects(client.resource(secrets).get(at), { message: 'secrets "robot" not found' });
  await cluster.close();
});

t.test(
  'bootstrap tokens sign the cluster-info ConfigMap, and an expired token and its signature are removed',
  async (t) => {
    const cluster = await startCluster({ nodes: 0 });
    const { client, clock } = cluster;
    const create = async (
      name: string,
      expiration: string,
      values: Readonly<Record<string, string>>,
    ): Promise<void> => {
      const texts = { 'token-id': name, expiration, 'usage-bootstrap-signing': 'true', ...values };
      const data = Object.fromEntries(
        Object.entries(texts).map(([key, text]) => [key, Buffer.from(text).toString('base64')]),
      );
      const metadata = { namespace: 'kube-system', name: `bootstrap-token-${name}` };
      const type = 'bootstrap.kubernetes.io/token';
      await client.resource(secrets).create({ apiVersion: 'v1', kind: 'Secret', metadata, type, data });
    };
    const soon = new Date(clock.wallMs() + 5000).toISOString();
    // The input and the expected signature are taken from Kubernetes' own test.
    const kubeconfig = 'Hello from the other side. I must have called a thousand times.';
    const signature = 'eyJhbGciOiJIUzI1NiIsImtpZCI6Impvc2h1YSJ9..VShe2taLd-YTrmWuRkcL_8QTNDHYxQIEBsAYYiIj1_8';
    await create('joshua', soon, { 'token-secret': 'my voice is my passcode' });
    await create('silent', '', { 'token-secret': 'a', 'usage-bootstrap-signing': 'false' });
    await create('broken', 'tomorrow', { 'token-secret': 'a' });
    const at = { namespace: 'kube-public', name: 'cluster-info' };
    const data = { kubeconfig, 'jws-kubeconfig-gone00': 'x', other: 'y' };
    await client.resource(configMaps).create({ apiVersion: 'v1', kind: 'ConfigMap', metadata: at, data });
    await cluster.startControllers({ controllers: ['*', 'bootstrapsigner', 'tokencleaner'] });
    const info = async (): Promise<unknown> => (await client.resource(configMaps).get(at)).data;
    const tokens = async (): Promise<readonly string[]> =>
      (await client.resource(secrets).list({ namespace: 'kube-system' })).items.map(({ metadata }) => metadata.name);
    await cluster.run(500);
    t.same(await info(), { kubeconfig, other: 'y', 'jws-kubeconfig-joshua': signature });
    t.same(await tokens(), ['bootstrap-token-joshua', 'bootstrap-token-silent']);
    await cluster.run(6000);
    t.same(await info(), { kubeconfig, other: 'y' });
    t.same(await tokens(), ['bootstrap-token-silent']);
    await cluster.close();
  },
);

t.test('an aggregated ClusterRole is updated when the ClusterRoles that it selects are added or deleted', async (t) => {
  const cluster = await startCluster({ nodes: 0 });
  const resource = cluster.client.resource(clusterRoles);
  const role = (name: string, rest: Partial<ClusterRole>): Partial<ClusterRole> => ({
    apiVersion: 'rbac.authorization.k8s.io/v1',
    kind: 'ClusterRole',
    metadata: { name, labels: { part: 'yes' } },
    ...rest,
  });
  const reading = (of: string): PolicyRule => ({ apiGroups: [''], resources: [of], verbs: ['get'] });
  const aggregationRule = { clusterRoleSelectors: [{ matchLabels: { part: 'yes' } }] };
  await resource.create(role('whole', { aggregationRule }) as ClusterRole);
  await resource.create(role('b', { rules: [reading('pods'), reading('secrets')] }) as ClusterRole);
  await cluster.startControllers();
  await cluster.run(500);
  await resource.create(role('a', { rules: [reading('secrets'), reading('nodes')] }) as ClusterRole);
  await cluster.run(500);
  const rulesOf = async (): Promise<unknown> => (await resource.get({ name: 'whole' })).rules;
  t.same(await rulesOf(), [reading('secrets'), reading('nodes'), reading('pods')]);
  await resource.delete({ name: 'a' });
  await cluster.run(500);
  t.same(await rulesOf(), [reading('pods'), reading('secrets')]);
  await cluster.close();
});
