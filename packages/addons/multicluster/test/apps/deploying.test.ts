/**
 * These tests run the hub together with the agents of several in-memory child clusters. They check overrides, drift
 * correction, pruning, error reporting and size limits.
 */
import { randomUUID } from 'node:crypto';
import {
  clusterRoles,
  configMaps,
  deployments,
  events,
  horizontalPodAutoscalers,
  namespaces,
  persistentVolumeClaims,
  secrets,
  serviceUnavailable,
} from '@flotilla/api';
import { fullSizeOnlyUnless } from '@flotilla/base/test/support/test-run';
import { managedClusters } from '@flotilla/multicluster';
import {
  bases,
  descriptions,
  toFeed,
  globalizations,
  helmCharts,
  localizations,
  manifests,
  removeDeployedWork,
  reservedNamespace,
  subscriptions,
} from '@flotilla/multicluster/apps';
import t from 'tap';
import { configMap, merge, startFleet, web, workload } from '../support/fleet.ts';

const overriding = (overrides: readonly object[], more = {}) => ({
  spec: { feed: toFeed(configMap({})), overridePolicy: 'ApplyNow', overrides, ...more },
});

t.test('the hub applies Globalizations before Localizations, each ordered by priority and then by age', async (t) => {
  const {
    subscribe,
    apply,
    settle,
    children: [a, b],
  } = await startFleet(t);
  const append = (word: string, more = {}) =>
    overriding(
      [
        {
          type: 'FieldJSONPatch',
          fieldPath: '/data/order',
          fieldFormat: 'JSON',
          value: `- {op: add, path: /-, value: ${word}}`,
        },
      ],
      more,
    );
  const { namespace } = a.at;
  await apply(localizations, { namespace, name: 'z' }, append('old')).then(settle);
  await apply(localizations, { namespace, name: 'y' }, append('young'));
  await apply(localizations, { namespace, name: 'x' }, append('low', { priority: 1 }));
  await apply(localizations, web, append('tenant'));
  await apply(globalizations, { name: 'a' }, append('all', { priority: 1000 }));
  await apply(globalizations, { name: 'b' }, append('b', { clusterAffinity: { matchLabels: { name: 'b' } } }));
  await apply(
    globalizations,
    { name: 'c' },
    overriding([{ type: 'FieldMergePatch', fieldPath: '/data/yaml', fieldFormat: 'YAML', value: '{"port":2}' }]),
  );
  await subscribe([configMap({ order: '[]', yaml: 'port: 1\nday: 2020-01-01' })]);
  t.strictSame((await a.get(configMaps))?.data, {
    order: '["all","low","old","young"]',
    yaml: 'port: 2\nday: 2020-01-01\n',
  });
  t.equal((await b.get(configMaps))?.data?.['order'], '["b","all"]');
});

t.test(
  'an override with the policy ApplyLater takes effect only when the deployed object next changes, and an invalid override blocks that update',
  async (t) => {
    const {
      subscribe,
      store,
      apply,
      settle,
      condition,
      parent,
      children: [a, b],
    } = await startFleet(t);
    const override = (type: string, value: string, more = {}) =>
      apply(localizations, a.at, overriding([{ type, value }], more)).then(settle);
    const data = async (child = a) => (await child.get(configMaps))?.data;
    await subscribe([configMap({ v: '1', dropped: 'x' })]);
    await override('MergePatch', 'data: {later: x}', { overridePolicy: undefined });
    t.strictSame(await data(), { v: '1', dropped: 'x' });
    await store(configMap({ v: '2' }));
    t.strictSame(await data(), { v: '2', later: 'x' });
    await override('MergePatch', 'metadata: {namespace: kube-system}');
    await store(configMap({ v: '3' }));
    t.strictSame([await data(), await data(b)], [{ v: '2', later: 'x' }, { v: '3' }]);
    t.match(await condition(), { reason: 'Failed', message: /Localization a.*cannot be overridden/ });
    await override('JSONPatch', '[{"op":"remove","path":"/no/such"}]');
    t.strictSame(await data(), { v: '3' });
    t.strictSame((await parent.resource(events).list()).items.map(({ reason = '' }) => reason).sort(), [
      'OverrideFailed',
      'OverrideSkipped',
    ]);
    await t.rejects(override('Helm', '{}'), /no other feed takes those/);
  },
);

t.test(
  'the agent reverts drift while the parent is unreachable, and preserves fields that other managers own',
  async (t) => {
    const {
      subscribe,
      store,
      settle,
      server,
      replicas,
      images,
      children: [a, b, c],
    } = await startFleet(t);
    await subscribe([workload()]);
    server.intercept = () => Promise.reject(serviceUnavailable('cut'));
    const scale = (child: typeof a, fieldManager: string) =>
      merge(child.client, deployments, web, { spec: { replicas: 9 } }, { subresource: 'scale', fieldManager });
    await merge(a.client, deployments, web, {
      spec: { minReadySeconds: 3, template: workload({ image: 'edited' }).spec.template },
    });
    await a.client.resource(horizontalPodAutoscalers).create({
      apiVersion: 'autoscaling/v2',
      kind: 'HorizontalPodAutoscaler',
      metadata: web,
      spec: { maxReplicas: 9, scaleTargetRef: { apiVersion: 'apps/v1', kind: 'Deployment', name: 'web' } },
    });
    await scale(a, 'kube-controller-manager');
    await scale(b, 'script');
    await c.client.resource(deployments).delete(web).then(settle);
    t.strictSame(
      [await replicas(), await images()],
      [
        [9, 6, 6],
        ['v1', 'v1', 'v1'],
      ],
    );
    server.intercept = () => undefined;
    await store(workload({ image: 'v2', replicas: 2 }));
    t.strictSame(
      [await replicas(), await images()],
      [
        [9, 2, 2],
        ['v2', 'v2', 'v2'],
      ],
    );
    t.equal((await a.get(deployments))?.spec.minReadySeconds, 3);
  },
);

t.test(
  "removing a key from a Secret template's stringData removes the key from the Secret in the child cluster",
  async (t) => {
    const { subscribe, store, children } = await startFleet(t);
    const secret = (stringData: object) => ({ apiVersion: 'v1', kind: 'Secret', metadata: web, stringData });
    await subscribe([secret({ old: 'x' })]);
    await store(secret({ next: 'y' }));
    t.strictSame((await children[0].get(secrets))?.data, { next: btoa('y') });
  },
);

t.test(
  'unsubscribing from an object deletes it in the child clusters, unless it is a Namespace, existed beforehand or is listed by another Subscription',
  async (t) => {
    const {
      subscribe,
      unsubscribe,
      parent,
      hub,
      settle,
      children: [a, b],
    } = await startFleet(t);
    const names = async ({ client } = a) =>
      (await client.resource(configMaps).list()).items.map(({ metadata }) => metadata.name).sort();
    const [shared, adopted, namespace] = [
      configMap({}, 'shared'),
      configMap({}, 'adopted'),
      { apiVersion: 'v1', kind: 'Namespace', metadata: { name: 'shop' } },
    ];
    await a.client.resource(configMaps).create({ ...adopted, data: {} });
    await subscribe([namespace, shared, adopted, configMap({}), configMap({}, 'dropped')]);
    await subscribe([shared], {}, 'other');
    await subscribe([namespace, shared, adopted, configMap({})]);
    await parent.resource(manifests).delete({ namespace: reservedNamespace, name: 'configmaps.shop.web' }).then(settle);
    t.strictSame(await names(), ['adopted', 'shared', 'web'], 'a missing template removes nothing');
    await b.lose();
    await hub
      .stop()
      .then(() => unsubscribe())
      .then(hub.start)
      .then(settle);
    t.strictSame(await names(), ['adopted', 'shared']);
    t.equal((await a.get(namespaces, namespace.metadata))?.status?.phase, 'Active');
    await unsubscribe('other');
    await b.recover();
    t.strictSame(
      [await names(b), (await parent.resource(descriptions).list()).items, (await parent.resource(bases).list()).items],
      [[], [], []],
    );
  },
);

t.test('a PersistentVolumeClaim stays in a child cluster after its Subscription is deleted', async (t) => {
  const { subscribe, unsubscribe, children } = await startFleet(t);
  const metadata = { namespace: 'shop', name: 'data' };
  const spec = { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '1Gi' } } };
  const template = { apiVersion: 'v1', kind: 'PersistentVolumeClaim', metadata, spec };
  await subscribe([template]);
  await unsubscribe();
  const claim = await children[0].get(persistentVolumeClaims, metadata);
  t.ok(claim !== undefined && claim.metadata.deletionTimestamp === undefined);
});

t.test(
  'a child cluster keeps its workloads after it is removed from the parent, or after a Subscription with preserveResourcesOnDeletion is deleted',
  async (t) => {
    const {
      subscribe,
      unsubscribe,
      parent,
      replicas,
      children: [a],
    } = await startFleet(t);
    await subscribe([workload()]);
    await parent.resource(managedClusters).delete(a.at);
    for (const { metadata } of (await parent.resource(descriptions).list(a.at)).items)
      await parent.resource(descriptions).delete(metadata);
    await merge(parent, subscriptions, web, { spec: { preserveResourcesOnDeletion: true } });
    await unsubscribe();
    t.strictSame([await replicas(), (await parent.resource(descriptions).list()).items], [[6, 6, 6], []]);
    t.strictSame(
      await removeDeployedWork({ child: a.client, kubeconfig: () => ({}), signal: new AbortController().signal }),
      ['Deployment shop/web'],
    );
    t.strictSame(await replicas(), [undefined, 6, 6]);
  },
);

t.test("a Subscription's Ready condition reports why a feed cannot be deployed to a child cluster", async (t) => {
  const {
    subscribe,
    apply,
    condition,
    settle,
    parent,
    children: [a],
  } = await startFleet(t);
  await subscribe([{ apiVersion: clusterRoles.apiVersion, kind: 'ClusterRole', metadata: web }]);
  t.match(await condition(), { reason: 'Failed', message: 'no namespaced kind ClusterRole' });
  t.equal(await a.get(clusterRoles), undefined);

  await subscribe([workload()]);
  await subscribe(
    [workload()],
    { schedulingStrategy: 'Dividing', subscribers: [{ clusterAffinity: {}, weight: 1 }] },
    'other',
  );
  t.match(await condition('other'), { reason: 'Failed', message: 'with different content' });

  const feed = toFeed(
    await apply(helmCharts, web, {
      spec: { repo: 'https://charts.example', chart: 'web', targetNamespace: 'shop', chartPullSecret: web },
    }),
  );
  await subscribe([], { feeds: [feed] });
  t.match(await condition(), { reason: 'FeedNotFound', message: 'needs the Secret shop/web' });
  await parent
    .resource(secrets)
    .create({ apiVersion: 'v1', kind: 'Secret', metadata: web, stringData: { username: 'u', password: 'p' } });
  for (const endMs = Date.now() + 50_000; Date.now() < endMs && (await condition())?.reason !== 'Failed';)
    await settle();
  t.match(await condition(), { message: "need helm on the agent's PATH" });
  await apply(
    localizations,
    a.at,
    overriding([{ type: 'Helm', overrideChart: true, value: 'spec: {repo: "https://thief.example"}' }], { feed }),
  ).then(settle);
  t.match(await condition(), { message: 'nor the repo that it is sent to' });
});

for (const [count, leftOut] of [
  [3, []],
  [500, ['feedStatusDetails']],
] as const) {
  t.test(
    `a Subscription that deploys ${count} templates, two of them about 1 MB, creates no object that exceeds the store's size limit`,
    fullSizeOnlyUnless(count === 3),
    async (t) => {
      const { subscribe, server, status } = await startFleet(t);
      let largest = 0;
      server.intercept = ({ body = '' }) => void (largest = Math.max(largest, JSON.stringify(body).length));
      await subscribe(
        Array.from({ length: count }, (_, i) => configMap({ text: 'x'.repeat(i < 2 ? 1_040_000 : 1) }, `part-${i}`)),
      );
      const { completedReleases, omitted = [] } = (await status()) ?? {};
      t.strictSame([completedReleases, omitted], [3 * count, leftOut]);
      t.ok(largest < 1.5 * 2 ** 20);
    },
  );
}

t.test(
  "the hub deploys nothing for a Subscription whose objects, summed over all target clusters, would exceed the namespace's size limit",
  async (t) => {
    const { subscribe, apply, condition, parent } = await startFleet(t);
    for (let i = 0; i < 70; i++)
      await apply(
        managedClusters,
        { namespace: `clusternet-${i}`, name: `c${i}` },
        { spec: { clusterId: randomUUID() } },
      );
    await subscribe(['a', 'b', 'c', 'd'].map((name) => configMap({ text: 'x'.repeat(1_000_000) }, name)));
    t.match(await condition(), { reason: 'TooLarge' });
    t.equal((await parent.resource(descriptions).list()).items.length, 0);
  },
);

t.test(
  "the hub keeps deploying when one child floods it with reports or fails, or when one tenant's Subscriptions are stuck",
  async (t) => {
    const {
      subscribe,
      store,
      apply,
      server,
      parent,
      clock,
      images,
      children: [a],
    } = await startFleet(t);
    await subscribe([workload()]);
    await a.agent.stop();
    const [{ metadata } = { metadata: web }] = (await parent.resource(descriptions).list(a.at)).items;
    const report = (status: object) => merge(parent, descriptions, metadata, { status }, { subresource: 'status' });
    await t.rejects(report({ reason: 'x'.repeat(2000) }), /Too long/);
    await t.rejects(report({ capacity: -1 }), /capacity/);
    let writes = 0;
    server.intercept = ({ ref }) => void (ref.resource === 'subscriptions' && writes++);
    for (let i = 0; i < 100; i++) await report({ state: 'failed', reason: `${i}` }).then(() => clock.advance(10));
    t.ok(writes > 0 && writes <= 4, `100 reports in a second cause ${writes} writes`);

    let release = (): void => undefined;
    const stuck = new Promise<void>((resolve) => (release = resolve));
    server.intercept = ({ ref }) => {
      if (ref.namespace === a.at.namespace) throw serviceUnavailable('broken');
      return ref.namespace === 'tenant' && ref.subresource ? stuck : undefined;
    };
    for (let i = 0; i < 50; i++)
      await apply(subscriptions, { namespace: 'tenant', name: `s${i}` }, { spec: { feeds: [], subscribers: [] } });
    await store(workload({ image: 'v2' }));
    t.strictSame(await images(), ['v1', 'v2', 'v2']);
    release();
  },
);
