/** Tests the faults of a test cluster, and the operators that it runs. */
import { createRequire } from 'node:module';
import { until } from '@flotilla/base/test/support/until';
import type { startCluster as StartCluster } from '@flotilla/sdk/cluster';
import t from 'tap';
import type * as Client from '../src/client.ts';

// Load the bundled build, because `startCluster` expects the worker thread's script next to its own file.
const load = createRequire(import.meta.url);
const { startCluster } = load('../../cli/dist/bundle/cluster.cjs') as { readonly startCluster: typeof StartCluster };
const library = load('../../cli/dist/bundle/client.cjs') as typeof Client;
const { configMaps, leases, pods, secrets, isConflict, isLeaderFenced, isUnreachable } = library;
const { conversion, customResource, operatorManifests, withFaults } = library;

const logger = { debug() {}, info() {}, warn() {}, error() {} };
const labels = { app: 'web' };
const pod = (name: string, spec: object = {}): object => ({
  apiVersion: 'v1',
  kind: 'Pod',
  metadata: { name, labels },
  spec: { containers: [{ name: 'main', image: 'example' }], ...spec },
});
const map = (name: string, data = {}) => ({ apiVersion: 'v1', kind: 'ConfigMap', metadata: { name }, data });

t.test('startCluster rejects an unknown option', (t) =>
  t.rejects(startCluster({ node: 2 } as object), { code: 'INVALID_OPTIONS', message: /^node: there is no such/ }),
);

t.test('a test cluster makes things go wrong', async (t) => {
  const cluster = await startCluster({ nodes: 2 });
  t.teardown(() => cluster.close());
  const statusOf = async (namespace: string, name: string) =>
    (await cluster.client.resource(pods).get({ namespace, name })).status;

  await t.test('present and future pods show a fault until it ends', async (t) => {
    const waiting = (reason: string) => ({ ready: false, state: { waiting: { reason } } });
    const expected = {
      crash: { phase: 'Running', containerStatuses: [{ ...waiting('CrashLoopBackOff'), restartCount: 1 }] },
      unready: { phase: 'Running', containerStatuses: [{ ready: false, state: { running: {} } }] },
      'image-pull': { phase: 'Pending', containerStatuses: [waiting('ImagePullBackOff')] },
    };
    for (const fault of ['crash', 'unready', 'image-pull'] as const) {
      const scope = await cluster.namespace();
      await scope.apply(pod('present'));
      await scope.ready('pod/present');
      const end = await scope.failPods(labels, fault);
      await scope.apply(pod('future'));
      await until(async () => (await statusOf(scope.name, 'future'))?.containerStatuses !== undefined);
      for (const name of ['present', 'future']) t.match(await statusOf(scope.name, name), expected[fault]);
      await end();
      await scope.apply(pod('later'));
      await until(async () => (await statusOf(scope.name, 'future'))?.containerStatuses?.[0]?.ready === true);
      await scope.ready('pod/present', 'pod/later');
    }
  });

  await t.test('a pod that is never restarted fails when it crashes', async (t) => {
    await cluster.apply(pod('once', { restartPolicy: 'Never' }));
    await cluster.ready('pod/once');
    await cluster.failPods('once', 'crash');
    t.match(await statusOf('default', 'once'), { phase: 'Failed' });
    await t.rejects(cluster.failPods('absent', 'crash'), /not found/);
    await t.rejects(cluster.failPods('once', 'explode' as 'crash'), { code: 'INVALID_OPTIONS' });
  });

  await t.test('the pods of a dead node are not ready until it is revived', async (t) => {
    await cluster.apply(pod('pinned', { nodeName: 'node-1' }));
    await cluster.ready('pod/pinned');
    const revive = await cluster.failNode('node-1');
    await until(
      async () => (await statusOf('default', 'pinned'))?.conditions?.some(({ status }) => status === 'False') ?? false,
    );
    await t.rejects(cluster.ready('node/node-1', { timeoutMs: 0 }), { code: 'NOT_READY' });
    await revive();
    await cluster.ready('node/node-1', 'pod/pinned');
  });

  await t.test('the calls of one client fail, hang, or are cut off', async (t) => {
    const { client, ...faults } = withFaults(cluster.client);
    const maps = client.resource(configMaps);
    faults.failCalls({ kind: configMaps, verbs: ['list'], code: 409, times: 1 });
    await client.resource(secrets).list();
    t.ok(await maps.list().then(() => false, isConflict));
    const release = faults.hangCalls();
    let isDone = false;
    const hanging = maps.list().then(() => (isDone = true));
    await cluster.client.resource(configMaps).list();
    t.notOk(isDone);
    release();
    await hanging;
    const watch = client.resource(pods).watch({ fieldSelector: 'metadata.name=once' })[Symbol.asyncIterator]();
    await watch.next();
    faults.cutOff();
    t.ok(await watch.next().then(() => false, isUnreachable));
    t.ok(await maps.list().then(() => false, isUnreachable));
    t.throws(() => faults.failCalls({ verb: 'get' } as object), { code: 'INVALID_OPTIONS' });
  });

  await t.test('a paused leader is replaced and fenced, and a leader that is cut off is replaced', async (t) => {
    const { name: namespace } = await cluster.namespace();
    const at = { namespace, name: 'paused' };
    const untilLeads = ({ identity }: { identity: string }) =>
      until(
        async () =>
          (await cluster.client.resource(leases).list({ namespace })).items[0]?.spec?.holderIdentity === identity,
      );
    const clients: Client.ApiClient[] = [];
    const reconcile = async (_: unknown, { client }: Client.ReconcileContext) => void clients.push(client);
    const operator = { ...at, kind: configMaps, leaseTtlSeconds: 2, logger, reconcile };
    const permissions = [{ kind: secrets, verbs: ['create'] }];
    const first = await cluster.runOperator({ ...operator, permissions });
    const client = await until(() => clients[0] ?? false);
    const second = await cluster.runOperator({ ...operator, permissions });
    const resume = first.pause();
    const late = client.resource(secrets).create({ apiVersion: 'v1', kind: 'Secret', metadata: at });
    await untilLeads(second);
    resume();
    t.ok(await late.then(() => false, isLeaderFenced));
    second.cutOff();
    await untilLeads(first);
    await Promise.all([first.stop(), second.stop()]);
  });

  await t.test('an operator with Roles in a list of namespaces fails its test for a missing rule', async (t) => {
    const scopes = [await cluster.namespace(), await cluster.namespace()];
    const failed = new Set<string | undefined>();
    const replica = await cluster.runOperator({
      name: 'greedy',
      kind: configMaps,
      namespaces: scopes.map(({ name }) => name),
      leaseNamespace: scopes[0]?.name,
      logger,
      async reconcile({ metadata: { namespace } }, { client }) {
        await client
          .resource(secrets)
          .list({ namespace })
          .catch(() => failed.add(namespace));
      },
    });
    await until(() => failed.size === 2);
    await t.rejects(replica.stop(), { code: 'MISSING_PERMISSION', message: /cannot list resource "secrets"/ });
  });

  await t.test('an operator starts without a namespace that was deleted, and resumes it later', async (t) => {
    const [kept, deleted] = [await cluster.namespace(), await cluster.namespace()];
    const seen = new Set<string>();
    const operator = {
      name: 'tenants',
      kind: secrets,
      namespaces: [kept.name, deleted.name],
      leaseNamespace: kept.name,
      leaseTtlSeconds: 2,
      logger,
      reconcile: async ({ metadata }: Client.Secret) => void seen.add(metadata.name ?? ''),
    };
    const secret = (name: string) => ({ apiVersion: 'v1', kind: 'Secret', metadata: { name } });
    const first = await cluster.runOperator(operator);
    await kept.apply(secret('before'));
    await until(() => seen.has('before'));
    const [second, third] = [await cluster.runOperator(operator), await cluster.runOperator(operator)];
    await deleted.delete();
    await first.stop();
    await kept.apply(secret('during'));
    await until(() => seen.has('during'));
    await t.resolves(third.stop(), 'a call in the deleted namespace is not a missing permission');

    await cluster.namespace(deleted.name);
    await cluster.apply(...operatorManifests(operator, { image: 'i' }).filter(({ kind }) => kind?.startsWith('Role')));
    await deleted.apply(secret('after'));
    await until(() => seen.has('after'));
    await second.stop();
  });

  await t.test('a conversion fails if its function returns nothing', async (t) => {
    const served = { served: true, schema: { openAPIV3Schema: { type: 'object' } } } as const;
    const kind = customResource({
      apiVersion: 'apiextensions.k8s.io/v1',
      kind: 'CustomResourceDefinition',
      metadata: { name: 'sites.example.com' },
      spec: {
        group: 'example.com',
        scope: 'Namespaced',
        names: { kind: 'Site', plural: 'sites' },
        versions: [
          { ...served, name: 'v2', storage: true },
          { ...served, name: 'v1', storage: false },
        ],
      },
    });
    const old = customResource(kind.definition, 'v1');
    const nothing = () => undefined as never;
    const convert = [conversion(old, kind, { toHub: nothing, fromHub: nothing })];
    const replica = await cluster.runOperator({
      name: 'sites',
      kind,
      convert,
      logger,
      reconcile: async () => undefined,
    });
    const site = (name: string) => ({ kind: 'Site', metadata: { namespace: 'default', name } }) as const;
    await cluster.apply({ ...site('new'), apiVersion: 'example.com/v2' });
    const oldSites = cluster.client.resource(old);
    await t.rejects(oldSites.get(site('new').metadata), /fromHub must return the fields/);
    await t.rejects(oldSites.create({ ...site('old'), apiVersion: 'example.com/v1' }), /toHub must return the fields/);
    await cluster.client.resource(kind).delete(site('new').metadata);
    await replica.stop();
  });

  await t.test('the methods reject options that they do not have', async (t) => {
    const scope = await cluster.namespace();
    const options = { namespace: 'a' };
    const calls = [
      [cluster.ready, options],
      [cluster.ready, { timeoutMs: '5s' }],
      [cluster.ready, { timeoutMs: 1 }, 'node/node-1'],
      [cluster.ready, ['pod/absent']],
      [scope.report, options],
      [scope.failPods, { app: 'none' }, 'crash', options],
      [cluster.namespace, 'labeled', { labels }],
      [cluster.snapshot, options],
    ] as unknown as readonly [(...given: unknown[]) => Promise<unknown>, ...unknown[]][];
    for (const [method, ...given] of calls) await t.rejects(method(...given), { code: 'INVALID_OPTIONS' });
  });

  await t.test('webhooks survive the loss of one replica, and fail closed without any', async (t) => {
    const scope = await cluster.namespace();
    const operator = {
      name: 'guard',
      kind: configMaps,
      namespace: scope.name,
      leaseNamespace: 'guard',
      logger,
      reconcile: async () => undefined,
      validate: ({ data }: Client.ConfigMap) => (data?.['bad'] ? 'that is bad' : undefined),
    };
    const replicas = [await cluster.runOperator(operator), await cluster.runOperator(operator)];
    for (const [i, replica] of replicas.entries()) {
      await scope.apply(map(`good-${i}`));
      await t.rejects(scope.apply(map('bad', { bad: 'yes' })), /denied the request: that is bad/);
      await replica.stop();
    }
    await t.rejects(scope.apply(map('unchecked')), /failed calling webhook/);
  });
});
