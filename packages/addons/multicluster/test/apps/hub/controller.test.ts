/**
 * These tests check what the parent's controller writes to the child clusters' namespaces. No agent runs, so the tests
 * write the agents' status reports themselves.
 */
import { type KubeObject, applyPatchType, events, leaderFenced, secrets, serviceUnavailable } from '@flotilla/api';
import {
  type ObjectName,
  type ResourceType,
  type Transport,
  clientOver,
  createMemoryServer,
} from '@flotilla/api-client';
import { type ControllerTerm, runTerm } from '@flotilla/api-client/controller';
import { createManualClock, markHandled, silentLogger as logger, sleep } from '@flotilla/base';
import { managedClusters } from '@flotilla/multicluster';
import * as apps from '@flotilla/multicluster/apps';
import t, { type Test } from 'tap';
import { overBudget } from '../../../dist/apps/hub/budget.js';
import { siteWriter } from '../../../dist/apps/hub/site-writer.js';
import { type Caches, createCaches } from '../../../dist/apps/hub/caches.js';
import type { Release } from '../../../dist/apps/kinds/objects.js';
import type { SitePlan } from '../../../dist/apps/plan/rollout.js';
import { configMap, merge, web, workload } from '../../support/fleet.ts';
import { parentKinds } from '../../support/parent-kinds.ts';
import { deployment, service, site } from '../../support/sites.ts';

const prefix = 'multicluster.flotilla.dev';
const chartFeed = { apiVersion: 'apps.clusternet.io/v1alpha1', kind: 'HelmChart', ...web };
const chartSpec = { repo: 'https://charts.example', chart: 'nginx', targetNamespace: 'shop' };
const evenly = { schedulingStrategy: 'Dividing', subscribers: [{ clusterAffinity: {}, weight: 1 }] };
const decode = (base64 = ''): unknown => JSON.parse(atob(base64));

async function startHub(t: Test, ...clusters: readonly string[]) {
  const [clock, stop] = [createManualClock(), new AbortController()];
  const server = createMemoryServer({ clock, customKinds: parentKinds });
  const parent = server.client();
  let caches: Caches | undefined;
  const setup = (term: ControllerTerm): void => {
    apps.setUpAppsHub(term, term.informer(managedClusters));
    caches = createCaches(term);
  };
  const term = runTerm({ client: parent, signal: stop.signal }, { setup, eventSource: 'hub', clock, logger });
  markHandled(term);
  t.teardown(() => (stop.abort(), Promise.allSettled([term])));
  const settle = () => clock.advance(1000);
  async function apply<T extends KubeObject>(type: ResourceType<T>, metadata: ObjectName, rest: object): Promise<void> {
    const body = {
      apiVersion: [type.group, type.version].filter(Boolean).join('/'),
      kind: type.kind,
      metadata,
      ...rest,
    };
    await parent.resource(type).patch(metadata, { type: applyPatchType, body, force: true }).then(settle);
  }
  const addCluster = (name: string, metadata = {}) =>
    apply(
      managedClusters,
      { namespace: `clusternet-${name}`, name, ...metadata },
      { spec: { clusterId: '0a1b2c3d-0000-4000-8000-123456789abc' } },
    );
  for (const name of clusters) await addCluster(name);
  const list = async <T extends KubeObject>(type: ResourceType<T>) => (await parent.resource(type).list()).items;
  return {
    clock,
    server,
    parent,
    term,
    /** Returns informer caches that are configured like the controller's own. */
    caches: () => caches as Caches,
    settle,
    apply,
    addCluster,
    list,
    store(template: KubeObject, plural = 'things'): Promise<void> {
      const manifest = apps.buildManifest(plural, template);
      return apply(apps.manifests, manifest.metadata, manifest);
    },
    subscribe: (feeds: readonly object[], spec = {}) =>
      apply(apps.subscriptions, web, { spec: { feeds, subscribers: [{ clusterAffinity: {} }], ...spec } }),
    unsubscribe: () => parent.resource(apps.subscriptions).delete(web).then(settle),
    async condition(): Promise<string> {
      const [ready] = (await parent.resource(apps.subscriptions).get(web)).status?.conditions ?? [];
      return `${ready?.reason}: ${ready?.message}`;
    },
    async reportReady(type: ResourceType<Release>): Promise<void> {
      for (const { metadata } of await list(type))
        await merge(
          parent,
          type,
          metadata,
          { status: { observedGeneration: metadata.generation, state: 'ready' } },
          { subresource: 'status' },
        );
      await settle();
    },
  };
}

t.test(
  'the hub creates Base and Description objects for each cluster of a Subscription, and deletes them once the agent has removed the workload',
  async (t) => {
    const { subscribe, store, list, condition, reportReady, unsubscribe } = await startHub(t, 'a');
    const feed = apps.toFeed(workload());
    await subscribe([feed], evenly);
    t.equal(
      await condition(),
      'FeedNotFound: there is no template of Deployment shop/web: write it with "flotilla clusters apply"',
    );
    await store(workload());
    const [[base], [description]] = [await list(apps.bases), await list(apps.descriptions)];
    t.match(base?.metadata, {
      namespace: 'clusternet-a',
      name: /^web-[0-9a-f]{16}$/,
      annotations: { [`${prefix}/subscription`]: 'shop/web' },
    });
    t.match(description?.metadata, {
      namespace: 'clusternet-a',
      name: /^deployment-web-[0-9a-f]{16}$/,
      annotations: {
        [`${prefix}/subscription`]: 'shop/web',
        [`${prefix}/feed`]: 'apps/Deployment/shop/web',
        [`${prefix}/step`]: /^1$/,
        [`${prefix}/bytes`]: /^23\d\d$/,
      },
    });
    t.strictSame(
      { ...description?.spec, raw: description?.spec.raw.map(decode) },
      { deployer: 'Generic', feed, raw: [workload()], replicas: 6 },
    );
    t.equal(await reportReady(apps.descriptions).then(condition), 'Ready: all releases are ready');
    await store(workload({ image: 'v2' }));
    const [updated] = await list(apps.descriptions);
    t.strictSame(
      [updated?.metadata.annotations?.[`${prefix}/step`], updated?.metadata.managedFields],
      ['2', undefined],
    );

    await reportReady(apps.descriptions).then(unsubscribe);
    t.hasStrict((await list(apps.descriptions))[0]?.spec, { withdrawn: true, replicas: 6 });
    t.strictSame((await list(apps.bases))[0]?.spec, { feeds: [] });
    await subscribe([feed]);
    t.strictSame(
      Object.keys((await list(apps.descriptions))[0]?.spec ?? {}).sort(),
      ['deployer', 'feed', 'raw'],
      'a withdrawal can be called off',
    );
    await unsubscribe().then(() => reportReady(apps.descriptions));
    t.strictSame([await list(apps.descriptions), await list(apps.bases)], [[], []]);
  },
);

t.test(
  "the hub creates a HelmRelease with the chart's spec and values, and copies the chart's pull secret to the cluster's namespace",
  async (t) => {
    const { subscribe, apply, list, condition, clock, parent, unsubscribe, reportReady } = await startHub(t, 'a');
    const copies = async () =>
      (await parent.resource(secrets).list({ namespace: 'clusternet-a' })).items.map(({ metadata, data }) => [
        metadata.name,
        data,
      ]);
    const writeChart = (more: object) =>
      apply(apps.helmCharts, { ...web, labels: { team: 'shop' }, annotations: { note: 'kept' } } as ObjectName, {
        spec: { ...chartSpec, ...more },
      });
    const writeSecret = (data: object) =>
      apply(secrets, { ...web, name: 'login' }, { data }).then(() => clock.advance(60_000));
    await apply(
      apps.globalizations,
      { name: 'values' },
      { spec: { feed: chartFeed, overrides: [{ type: 'Helm', value: 'size: 1' }] } },
    );
    await writeChart({ chartPullSecret: { name: 'login' } });
    await subscribe([chartFeed]);
    for (const data of [{ username: 'bWU=' }, { password: 'cHc=' }])
      t.equal(
        await writeSecret(data).then(condition),
        'FeedNotFound: HelmChart shop/web needs the Secret shop/login, with the keys username and password',
      );
    await writeSecret({ username: 'bWU=', password: 'cHc=', other: 'eA==' });
    const [release] = await list(apps.helmReleases);
    const name = release?.metadata.name;
    t.hasStrict(release?.metadata, {
      labels: { team: 'shop' },
      annotations: { note: 'kept', [`${prefix}/feed`]: 'apps.clusternet.io/HelmChart/shop/web' },
    });
    t.strictSame(release?.spec, {
      ...chartSpec,
      createNamespace: true,
      timeoutSeconds: 300,
      releaseName: 'web',
      overrides: btoa('{"size":1}'),
      chartPullSecret: { namespace: 'clusternet-a', name },
    });
    t.strictSame(await copies(), [[name, { username: 'bWU=', password: 'cHc=' }]]);
    await writeSecret({ username: 'bWU=', password: 'bmV3' });
    t.strictSame(
      await copies(),
      [[name, { username: 'bWU=', password: 'bmV3' }]],
      'a new password arrives within a minute',
    );
    t.equal(await reportReady(apps.helmReleases).then(condition), 'Ready: all releases are ready');

    await writeChart({});
    t.strictSame([await copies(), (await list(apps.helmReleases))[0]?.spec.chartPullSecret], [[], undefined]);
    await writeChart({ chartPullSecret: { name: 'login' } });
    await unsubscribe().then(() => reportReady(apps.helmReleases));
    t.strictSame([await copies(), await list(apps.helmReleases)], [[], []]);
  },
);

t.test('the hub updates Descriptions when a ManagedCluster or an ApplyNow override changes', async (t) => {
  const { subscribe, store, list, addCluster, apply, parent, settle } = await startHub(t);
  const feed = apps.toFeed(configMap({}));
  const contents = async () =>
    (await list(apps.descriptions)).map(({ spec }) => (decode(spec.raw[0]) as { data: object }).data);
  await store(configMap({ v: '1' }));
  await subscribe([feed], { subscribers: [{ clusterAffinity: { matchLabels: { region: 'north' } } }] });
  t.strictSame(await addCluster('a').then(contents), []);
  const north = { labels: { region: 'north' }, finalizers: ['example.com/hold'] };
  t.strictSame(await addCluster('a', north).then(contents), [{ v: '1' }]);
  const override = (type: string, value: string) =>
    apply(
      apps.globalizations,
      { name: 'all' },
      { spec: { feed, overridePolicy: 'ApplyNow', overrides: [{ type, value }] } },
    );
  t.strictSame(await override('MergePatch', 'data: {v: "2"}').then(contents), [{ v: '2' }]);
  t.strictSame(await parent.resource(apps.globalizations).delete({ name: 'all' }).then(settle).then(contents), [
    { v: '1' },
  ]);
  await override('JSONPatch', '[{op: remove, path: /no/such}]');
  t.hasStrict(await list(events), [
    { type: 'Warning', reason: 'OverrideSkipped', involvedObject: { kind: 'Globalization', name: 'all' } },
  ]);
  t.strictSame(
    await store(configMap({ v: '3' }), 'a-younger').then(contents),
    [{ v: '3' }],
    'the younger of two Manifests counts',
  );

  await parent.resource(managedClusters).delete({ namespace: 'clusternet-a', name: 'a' }).then(settle);
  t.strictSame((await parent.resource(apps.subscriptions).get(web)).status?.bindingClusters, []);
  t.equal(
    (await list(apps.descriptions))[0]?.spec.withdrawn,
    undefined,
    'nothing is withdrawn from a cluster that is being removed',
  );
});

t.test(
  'the hub assumes one replica for a template without a replica count, and does not divide a template with an invalid count',
  async (t) => {
    for (const [replicas, expected] of [
      [undefined, [1, 0]],
      [0, [0, 0]],
      [-1, []],
      [1.5, []],
    ] as const) {
      const { subscribe, store, list } = await startHub(t, 'b', 'a');
      await store({
        ...workload(),
        ...(replicas === undefined ? { spec: undefined } : { spec: { replicas } }),
      } as KubeObject);
      await subscribe([apps.toFeed(workload())], evenly);
      const inOrder = (await list(apps.descriptions)).toSorted((a, b) =>
        `${a.metadata.namespace}`.localeCompare(`${b.metadata.namespace}`),
      );
      t.strictSame(
        [inOrder.length, inOrder.flatMap(({ spec }) => spec.replicas ?? [])],
        [2, expected],
        `replicas: ${replicas}`,
      );
    }
  },
);

t.test(
  "if the hub fails to write a cluster's objects, it names that cluster in the Subscription's status and retries",
  async (t) => {
    const { subscribe, store, server, condition, list, clock, unsubscribe } = await startHub(t, 'a', 'b');
    const failFor = (namespace: string): void => {
      server.intercept = ({ ref }) =>
        ref.namespace === namespace ? Promise.reject(serviceUnavailable('the store is down')) : undefined;
    };
    await store(workload());
    failFor('clusternet-b');
    await subscribe([apps.toFeed(workload())], { preserveResourcesOnDeletion: true });
    t.strictSame(
      [await condition(), (await list(apps.descriptions)).length],
      ['Failed: cluster b: the store is down', 1],
    );
    failFor('none');
    await clock.advance(30_000);
    t.equal((await list(apps.descriptions)).length, 2);
    failFor('clusternet-b');
    await unsubscribe();
    failFor('none');
    await clock.advance(30_000);
    t.strictSame([await list(apps.descriptions), await list(apps.bases)], [[], []]);
  },
);

t.test(
  'the hub honors preserveResourcesOnDeletion even after the Subscription is gone, but a new Subscription of the same name does not inherit the setting',
  async (t) => {
    const { subscribe, store, list, unsubscribe, parent, settle } = await startHub(t, 'a');
    const feeds = [apps.toFeed(workload())];
    await store(workload());
    await subscribe(feeds, { preserveResourcesOnDeletion: true });
    const [{ metadata, spec } = { metadata: web, spec: {} }] = await list(apps.bases);
    await parent.resource(apps.subscriptions).delete(web);
    await subscribe(feeds).then(unsubscribe);
    t.equal((await list(apps.descriptions))[0]?.spec.withdrawn, true);
    await merge(parent, apps.bases, metadata, { spec }).then(settle);
    t.strictSame(await list(apps.descriptions), [], 'a Base alone is enough to keep the work');
  },
);

t.test(
  'the hub stops acting as leader when the API server rejects one of its writes because of an outdated fencing token',
  async (t) => {
    const { subscribe, server, term } = await startHub(t, 'a');
    const fenced = leaderFenced({ group: '', resource: 'bases' }, 'web', 'hub');
    server.intercept = ({ ref }) => (ref.resource === 'bases' ? Promise.reject(fenced) : undefined);
    await subscribe([]);
    await t.rejects(term, fenced);
  },
);

t.test(
  'overBudget limits the objects that a namespace deploys to all clusters to 256 MiB, but always allows updates that do not increase the size',
  async (t) => {
    const ofBytes = (bytes: number) => ({ metadata: { annotations: { [`${prefix}/bytes`]: `${bytes}` } } });
    // This template counts as 2,050 bytes: 2 bytes of JSON plus the 2 KiB that `storedBytes` adds.
    const update = { template: {} };
    const problem = (usedBytes: number, ...deliveries: object[]) => {
      const caches = {
        descriptions: {
          byIndex: (index: string, key: string) => (`${index} ${key}` === 'tenant shop' ? [ofBytes(usedBytes)] : []),
        },
      };
      const plans = deliveries.map((delivery) => ({ deliveries: new Map([['feed', delivery]]) }));
      return overBudget(
        caches as unknown as Caches,
        { metadata: web } as apps.Subscription,
        plans as unknown as SitePlan[],
      );
    };
    const [limit, tooLarge] = [
      256 * 2 ** 20,
      { reason: 'TooLarge', message: 'the Subscriptions of a namespace may deploy 256 MiB, summed over all clusters' },
    ];
    t.equal(problem(limit - 4100, { update }, { update }, {}), undefined);
    t.strictSame(problem(limit - 4099, { update }, { update }), tooLarge);
    t.equal(problem(2 * limit, { update, release: ofBytes(2050) }), undefined);
    t.strictSame(problem(2 * limit, { update, release: ofBytes(2049) }), tooLarge);
  },
);

t.test(
  'when a namespace is over its size limit, the hub may still replace or remove the objects assigned to a cluster, but may not add more',
  async (t) => {
    const writer = siteWriter({ client: createMemoryServer().client(), recorder: undefined as never }, 'shop/web');
    const writesFor = (before: readonly (typeof service)[] | undefined, mayGrow: boolean): number => {
      const plan = {
        site: site('a', { base: before && { feeds: before } }),
        base: { feeds: [service], role: 'Away' },
        deliveries: new Map(),
        surplus: [],
      } as const;
      return writer.steer(plan, { mayGrow }).length;
    };
    t.strictSame(
      [undefined, [], [deployment], [deployment, service]].map((before) => writesFor(before, false)),
      [0, 0, 1, 1],
    );
    t.equal(writesFor([], true), 1);
  },
);

t.test(
  "objects already deployed to child clusters count toward their namespace's size limit until their Descriptions are deleted",
  async (t) => {
    const { subscribe, store, apply, condition, list, parent, clock, caches } = await startHub(t, 'a');
    const feed = apps.toFeed(workload());
    const annotations = { [`${prefix}/subscription`]: 'shop/other', [`${prefix}/bytes`]: `${256 * 2 ** 20}` };
    const filler = { namespace: 'clusternet-elsewhere', name: 'filler', annotations };
    await apply(apps.descriptions, filler, { spec: { deployer: 'Generic', feed, raw: ['e30='] } });
    t.strictSame(
      caches()
        .descriptions.list()
        .map(({ spec, metadata }) => [JSON.stringify(spec), metadata.managedFields]),
      [[JSON.stringify({ deployer: 'Generic', feed }), undefined]],
      'the cache keeps no content',
    );
    await store(workload()).then(() => subscribe([feed]));
    t.match(await condition(), /^TooLarge: /);
    t.strictSame([await list(apps.bases), (await list(apps.descriptions)).length], [[], 1]);
    await parent.resource(apps.descriptions).delete(filler);
    await clock.advance(6000);
    t.match(await condition(), /^Progressing: /);
  },
);

t.test(
  'the hub reconciles the Subscriptions of one namespace one at a time, without blocking other namespaces',
  async (t) => {
    const { apply, server, settle } = await startHub(t);
    const [started, finishers] = [[] as (string | undefined)[], [] as (() => void)[]];
    server.intercept = ({ ref }) => {
      if (ref.subresource !== 'status') return undefined;
      started.push(ref.name);
      return new Promise((resolve) => void finishers.push(resolve));
    };
    const subscribe = (name: string, namespace = 'shop') =>
      apply(apps.subscriptions, { namespace, name }, { spec: { feeds: [], subscribers: [] } });
    const finishOldest = async (): Promise<void> => settle().then(finishers.shift()).then(settle);
    await subscribe('first');
    await subscribe('second');
    t.strictSame(started, ['first']);
    await finishOldest();
    await subscribe('third');
    await subscribe('foreign', 'depot');
    t.strictSame(started, ['first', 'second', 'foreign']);
    await finishOldest();
    t.strictSame(started, ['first', 'second', 'foreign', 'third']);
    for (const finish of finishers) finish();
  },
);

t.test("the hub copies an agent's report into the Subscription's status after a delay of 250 ms", async (t) => {
  const { subscribe, store, list, parent, clock, condition } = await startHub(t, 'a');
  await store(workload()).then(() => subscribe([apps.toFeed(workload())]));
  for (const { metadata } of await list(apps.descriptions))
    await merge(
      parent,
      apps.descriptions,
      metadata,
      { status: { observedGeneration: 1, state: 'ready' } },
      { subresource: 'status' },
    );
  t.match(await clock.advance(250).then(condition), /^Progressing: /);
  t.match(await clock.advance(0.3).then(condition), /^Ready: /);
});

t.test(
  "the hub delays a Subscription's next reconcile pass until its caches contain the writes of the previous pass",
  async (t) => {
    const clock = createManualClock();
    const { transport } = createMemoryServer({ clock, customKinds: parentKinds }).client();
    const [stop, lagging, writes] = [new AbortController(), new AbortController(), [] as string[]];
    const slow: Transport = {
      ...transport,
      async *watch(ref, options) {
        for await (const event of transport.watch(ref, options)) {
          if (ref.resource === 'descriptions') await sleep(clock, 60_000, lagging.signal);
          yield event;
        }
      },
      create: (ref, body, options) => (writes.push(ref.resource), transport.create(ref, body, options)),
    };
    const client = clientOver(slow, { fieldManager: 'test', fence: undefined });
    const setup = (term: ControllerTerm): void => apps.setUpAppsHub(term, term.informer(managedClusters));
    const term = runTerm({ client, signal: stop.signal }, { setup, eventSource: 'hub', clock, logger });
    t.teardown(() => (stop.abort(), lagging.abort(), term));
    const { apiVersion, kind } = managedClusters;
    await client.resource(managedClusters).create({
      apiVersion,
      kind,
      metadata: { namespace: 'clusternet-a', name: 'a' },
      spec: { clusterId: '0a1b2c3d-0000-4000-8000-123456789abc' },
    });
    await client.resource(apps.manifests).create(apps.buildManifest('deployments', workload()));
    const subscriptions = client.resource(apps.subscriptions);
    await subscriptions.create({
      apiVersion: chartFeed.apiVersion,
      kind: 'Subscription',
      metadata: web,
      spec: { feeds: [deployment], subscribers: [{ clusterAffinity: {} }] },
    });
    await clock.advance(1000);
    t.strictSame(
      [writes.filter((resource) => resource === 'descriptions').length, (await subscriptions.get(web)).status],
      [1, undefined],
    );
    lagging.abort();
    await clock.advance(100);
    t.equal((await subscriptions.get(web)).status?.desiredReleases, 1);
  },
);

t.test(
  "if one of a Subscription's objects cannot be deployed to a cluster, the hub does not deploy the objects listed after it to that cluster",
  async (t) => {
    const { subscribe, store, apply, list, condition } = await startHub(t, 'a');
    const templates = ['first', 'second', 'third'].map((name) => configMap({}, name));
    for (const template of templates) await store(template);
    const feeds = templates.map(apps.toFeed);
    await apply(
      apps.localizations,
      { namespace: 'clusternet-a', name: 'bad' },
      { spec: { feed: feeds[1], overrides: [{ type: 'MergePatch', value: '[]' }] } },
    );
    await subscribe(feeds);
    t.strictSame(
      (await list(apps.descriptions)).map(({ spec }) => spec.feed.name),
      ['first'],
    );
    t.equal(await condition(), 'Failed: cluster a: Localization bad, override 0: the value must be a mapping');
    t.hasStrict(await list(events), [{ reason: 'OverrideFailed' }]);
  },
);
