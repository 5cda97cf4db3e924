/**
 * These tests check the parent's side of joining: registering a child cluster, the objects that are created for the
 * child, and removing the child.
 */
import {
  type KubeObject,
  configMaps,
  namespaces,
  roleBindings,
  secrets,
  serviceAccounts,
  serviceUnavailable,
} from '@flotilla/api';
import { type ResourceType, createMemoryServer } from '@flotilla/api-client';
import { createManualClock } from '@flotilla/base';
import { until } from '@flotilla/base/test/support/until';
import { managedClusters, registrationRequests, startParentController } from '@flotilla/multicluster';
import t, { type Test } from 'tap';
import { registerChildCluster } from '../../dist/hub/registration.js';
import { merge } from '../support/fleet.ts';
import { asJson, createRecordingLogger } from '../support/observe.ts';
import { parentKinds } from '../support/parent-kinds.ts';

const idOf = (number: number): string => `00000000-0000-4000-8000-${String(number).padStart(12, '0')}`;
const shop = { clusterId: idOf(1), clusterName: 'shop', clusterNamespace: 'clusternet-shop' };
const account = { namespace: 'clusternet-children', name: 'clusternet-shop' };
const cluster = { namespace: 'clusternet-shop', name: 'shop' };
const { signal } = new AbortController();

function startParent(t: Test) {
  const [clock, logger] = [createManualClock(), createRecordingLogger()];
  const server = createMemoryServer({ clock, customKinds: parentKinds, keepsManagers: false });
  const client = server.client();
  const controller = startParentController({ client, identity: 'test', leaseTtlSeconds: 1_000_000, clock, logger });
  t.teardown(() => controller.close());
  const requests = client.resource(registrationRequests);
  const names = async (type: ResourceType) =>
    (await client.resource(type).list()).items.map(({ metadata }) => metadata.name);
  return {
    clock,
    logger,
    server,
    client,
    names,
    /**
     * Creates a ClusterRegistrationRequest as a hub would, and returns it after the registrar has approved or denied
     * it.
     */
    async request(spec: typeof shop | object, fields: object = {}) {
      const { apiVersion, kind } = registrationRequests;
      const wanted = { ...shop, ...spec };
      const metadata = {
        name: `clusternet-${wanted.clusterId}`,
        annotations: { 'flotilla.dev/secret-hash': 'hash' },
        ...fields,
      };
      await requests.create({ apiVersion, kind, metadata, spec: wanted });
      await clock.advance(100);
      return requests.get(metadata);
    },
    /** Writes a token into the child's ServiceAccount Secret, as the token controller would. */
    async issueToken(): Promise<void> {
      await until(async () => (await names(managedClusters)).length > 0);
      await merge(client, secrets, account, { stringData: { token: 'the-token' } });
    },
  };
}

t.test(
  'the registrar creates a namespace, a token Secret, a RoleBinding and a ManagedCluster for an approved child cluster',
  async (t) => {
    const { request, client, logger } = startParent(t);
    const { metadata, status } = await request({ clusterType: 'EdgeCluster', clusterLabels: { region: 'north' } });
    t.strictSame(status, { result: 'Approved', dedicatedNamespace: 'clusternet-shop', managedClusterName: 'shop' });
    const labels = {
      'clusters.clusternet.io/cluster-id': idOf(1),
      'clusters.clusternet.io/cluster-name': 'shop',
      'clusters.clusternet.io/registered-by': 'clusternet-agent',
    };
    const ownerReferences = [
      {
        apiVersion: 'clusters.clusternet.io/v1beta1',
        kind: 'ClusterRegistrationRequest',
        name: metadata.name,
        uid: metadata.uid,
      },
    ];
    const get = <T extends KubeObject>(type: ResourceType<T>, at: { name: string; namespace?: string } = account) =>
      client.resource(type).get(at);
    for (const owned of [
      await get(namespaces, { name: 'clusternet-shop' }),
      await get(serviceAccounts),
      await get(secrets),
    ])
      t.hasStrict(owned.metadata, { labels, ownerReferences }, `the request owns the ${owned.kind}`);
    t.hasStrict(await get(secrets), {
      type: 'kubernetes.io/service-account-token',
      metadata: { annotations: { 'kubernetes.io/service-account.name': 'clusternet-shop' } },
    });
    const { roleRef, subjects } = await get(roleBindings, { ...cluster, name: 'clusternet:child' });
    t.strictSame(asJson([roleRef, subjects]), [
      { apiGroup: 'rbac.authorization.k8s.io', kind: 'ClusterRole', name: 'clusternet:child' },
      [{ kind: 'ServiceAccount', ...account }],
    ]);
    const managed = await get(managedClusters, cluster);
    t.strictSame(
      [managed.metadata.labels, managed.spec],
      [
        { region: 'north', ...labels },
        { clusterId: idOf(1), clusterType: 'EdgeCluster', syncMode: 'Pull' },
      ],
    );
    t.strictSame(logger.lines.at(-1), ['info', 'a cluster asked to join', { cluster: 'shop', ...status }]);
  },
);

t.test(
  "if a child requests no namespace, the registrar generates a name that ends with the start of the request's UID",
  async (t) => {
    const { metadata, status } = await startParent(t).request({ clusterNamespace: undefined });
    t.equal(status?.dedicatedNamespace, `clusternet-shop-${metadata.uid?.slice(0, 5)}`);
  },
);

t.test(
  'the registrar denies an invalid or conflicting registration with a reason, and creates no objects for it',
  async (t) => {
    const { request, client, names } = startParent(t);
    await client
      .resource(namespaces)
      .create({ apiVersion: 'v1', kind: 'Namespace', metadata: { name: 'clusternet-used' } });
    await request({});
    const handwritten = 'no child could fetch the credential of this request: use `flotilla clusters join`';
    const cases: [spec: object, metadata: object, string | RegExp][] = [
      [{}, { name: 'handwritten' }, handwritten],
      [{}, { annotations: undefined }, handwritten],
      [
        { clusterName: 'shop' },
        {},
        'the name shop is taken: choose another, or run `flotilla clusters remove shop` in the parent',
      ],
      [
        { clusterLabels: { a: 'b', 'clusters.clusternet.io/cluster-name': 'shop' } },
        {},
        'only the parent sets the label clusters.clusternet.io/cluster-name',
      ],
      [{ clusterLabels: { 'no key': 'b' } }, {}, /^metadata.labels: Invalid value: "no key"/],
      [{ clusterNamespace: 'clusternet-shop' }, {}, "the namespace clusternet-shop is or was another child's"],
      [{ clusterNamespace: 'clusternet-used' }, {}, 'the namespace clusternet-used already exists'],
    ];
    for (const [i, [spec, metadata, errorMessage]] of cases.entries()) {
      const { status } = await request(
        { clusterId: idOf(i + 2), clusterName: 'other', clusterNamespace: undefined, ...spec },
        metadata,
      );
      t.match(status, { result: 'Denied', errorMessage });
    }
    t.strictSame([await names(managedClusters), await names(configMaps)], [['shop'], ['clusternet-shop']]);
  },
);

t.test('if two child clusters request the same name at the same time, the registrar approves only one', async (t) => {
  const { request } = startParent(t);
  const both = await Promise.all([1, 2].map((i) => request({ clusterId: idOf(i), clusterNamespace: undefined })));
  t.strictSame(
    both.map(({ status }) => status?.result),
    ['Approved', 'Denied'],
  );
});

t.test('the registrar retries and completes an approval that failed partway', async (t) => {
  const { request, server, clock, names, client } = startParent(t);
  server.intercept = ({ verb, ref }) => {
    if (verb === 'create' && ref.resource === 'rolebindings') throw serviceUnavailable('the store is down');
  };
  const { status, metadata } = await request({});
  t.equal(status, undefined);
  server.intercept = () => undefined;
  await clock.advance(1000);
  t.strictSame(
    [(await client.resource(registrationRequests).get(metadata)).status?.result, await names(roleBindings)],
    ['Approved', ['clusternet:child']],
  );
});

t.test(
  "deleting a ManagedCluster revokes the child cluster's credential, and a later registration may reuse the cluster's name but not its namespace",
  async (t) => {
    for (const finalizers of [[], ['example.com/hold']]) {
      const { request, client, clock, names } = startParent(t);
      await request({});
      await merge(client, managedClusters, cluster, { metadata: { finalizers, labels: { changed: 'yes' } } });
      await clock.advance(100);
      t.strictSame(await names(serviceAccounts), ['clusternet-shop']);
      await client.resource(managedClusters).delete(cluster);
      await clock.advance(100);
      t.strictSame([await names(serviceAccounts), await names(registrationRequests)], [[], []]);
      t.equal((await client.resource(namespaces).get({ name: 'clusternet-shop' })).status?.phase, 'Terminating');
      t.equal((await request({})).status?.errorMessage, "the namespace clusternet-shop is or was another child's");
      t.equal((await request({ clusterId: idOf(2), clusterNamespace: undefined })).status?.result, 'Approved');
    }
  },
);

t.test(
  "registerChildCluster returns the child's credential, and only a caller with the same secret can repeat the call",
  async (t) => {
    const { client, issueToken, clock, names } = startParent(t);
    const join = (spec: object = {}, secret = 'mine') =>
      registerChildCluster(client, { spec: { ...shop, ...spec }, secret }, signal);
    const credential = { namespace: 'clusternet-shop', token: 'the-token' };
    const first = join();
    await clock.advance(100).then(issueToken);
    t.strictSame([await first, await join()], [credential, credential]);
    const forbidden = (reason: string) => ({ code: 403, message: `joining as "shop" is forbidden: ${reason}` });
    await t.rejects(join({}, 'theirs'), forbidden('another child has this ID'));
    await t.rejects(
      join({ clusterLabels: { a: 'b' } }),
      forbidden(
        'an interrupted join had other flags: repeat those, or run `flotilla clusters remove shop` in the parent',
      ),
    );
    await t.rejects(join({ clusterId: idOf(2) }), { code: 403, message: /the name shop is taken/ });
    t.strictSame(
      await names(registrationRequests),
      [`clusternet-${idOf(1)}`],
      'a denied request is deleted, so that the child can try again',
    );
    t.notMatch(
      JSON.stringify(await client.resource(registrationRequests).list()),
      /mine/,
      'only a hash of the secret is stored',
    );
  },
);

t.test('registerChildCluster rejects a malformed registration', async (t) => {
  const { client } = startParent(t);
  for (const body of [null, { secret: 'mine' }, { spec: shop }, { spec: shop, secret: 1 }])
    await t.rejects(registerChildCluster(client, body, signal), {
      code: 400,
      message: 'a registration needs `spec` and `secret`',
    });
  await t.rejects(registerChildCluster(client, { spec: { ...shop, syncMode: 'Push' }, secret: '' }, signal), {
    code: 422,
    message: /only Pull/,
  });
  await t.rejects(registerChildCluster(client, { spec: { ...shop, surplus: 1 }, secret: '' }, signal), {
    message: /unknown field "spec.surplus"/,
  });
});
