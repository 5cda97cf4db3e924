/**
 * These tests check which releases are planned for each cluster, which clusters a rollout holds back, and how the
 * Subscription's status is aggregated.
 */
import t from 'tap';
import type { BaseSpec, Subscription, SubscriptionSpec } from '../../../dist/apps/kinds/objects.js';
import { type SitePlan, heldBack, lastRolloutStep, planSite } from '../../../dist/apps/plan/rollout.js';
import type { Problem, Site } from '../../../dist/apps/plan/schedule.js';
import { subscriptionStatus } from '../../../dist/apps/plan/status.js';
import { asJson } from '../../support/observe.ts';
import {
  deployment,
  deploymentId,
  nowMs,
  release,
  service,
  serviceId,
  site,
  statefulSet,
  statefulSetId,
} from '../../support/sites.ts';

const spec: SubscriptionSpec = { feeds: [deployment], subscribers: [{ clusterAffinity: {} }] };
const dynamic = { ...spec, schedulingStrategy: 'Dividing', dividingScheduling: { type: 'Dynamic' } } as const;
const content = { template: { ...deployment, metadata: { name: 'web' } }, overrides: [], revision: 'new' };
const plan = (one: Site, base: BaseSpec = { feeds: [deployment] }, wanted = spec) =>
  planSite(wanted, one, base, () => content);

type ReleaseFields = Parameters<typeof release>[0];
const withRelease = (name: string, fields: ReleaseFields, isLost = false) =>
  plan(site(name, { isLost, releases: { [deploymentId]: release(fields) } }));

t.test(
  "planSite plans an update for a cluster's outdated objects, and plans the removal of objects that the Subscription no longer lists",
  async (t) => {
    const [old, surplus] = [release({ revision: 'old' }), release()];
    const planned = plan(site('a', { releases: { [deploymentId]: old, [serviceId]: surplus } }));
    t.strictSame(
      [...planned.deliveries],
      [[deploymentId, { feed: deployment, release: old, update: content, directives: {} }]],
    );
    t.strictSame(planned.surplus, [surplus]);
    t.equal(withRelease('a', {}).deliveries.get(deploymentId)?.update, undefined);
    t.strictSame(plan(site('a')).base, { feeds: [deployment] });
  },
);

t.test(
  'if the template of a subscribed object is missing, planSite keeps the copy that a cluster already has, but deploys no new one',
  async (t) => {
    const one = site('a', { releases: { [deploymentId]: release() } });
    const { base, surplus, deliveries } = planSite(
      spec,
      one,
      { feeds: [deployment, service], role: 'Member' },
      () => undefined,
    );
    t.strictSame([base, surplus, deliveries.size], [{ feeds: [deployment], role: 'Member' }, [], 2]);
  },
);

t.test(
  "planSite tells a cluster's agent how many replicas to run, and asks it for a capacity prediction or a new health check when needed",
  async (t) => {
    const share = { replicas: 2, failover: 1 };
    const base = {
      feeds: [deployment, statefulSet, service],
      shares: { [deploymentId]: share, [statefulSetId]: share },
    };
    const directives = (...inputs: Parameters<typeof plan>) =>
      [...plan(...inputs).deliveries.values()].map((one) => one.directives);
    const away = { ...base, role: 'Away' } as const;
    t.strictSame(directives(site('a'), base), [{ replicas: 3 }, { replicas: 3 }, {}]);
    t.strictSame(directives(site('a'), away), [{ replicas: 3, recheck: true }, { replicas: 3 }, {}]);
    t.strictSame(directives(site('a', { isLost: true }), away), [{ replicas: 3 }, { replicas: 3 }, {}]);
    const pending = { ...base, shares: { ...base.shares, [deploymentId]: { ...share, isPending: true } } };
    t.strictSame(directives(site('a'), pending, dynamic), [{ predict: true }, { replicas: 3, predict: true }, {}]);
  },
);

t.test(
  'lastRolloutStep returns the highest rollout sequence number among the objects deployed to a cluster',
  async (t) => {
    const unmarked = { ...release(), metadata: { name: 'web' } };
    t.equal(
      lastRolloutStep(site('a', { releases: { a: release({ step: 3 }), b: release({ step: 12 }), unmarked } })),
      12,
    );
    t.equal(lastRolloutStep(site('a')), 0);
  },
);

t.test(
  'heldBack limits a rollout to maxConcurrentClusters clusters at a time, and halts the rollout if an updated cluster fails',
  async (t) => {
    const old = (name: string, fields: ReleaseFields = {}, isLost = false) =>
      withRelease(name, { revision: 'old', state: 'ready', ...fields }, isLost);
    const updated = (name: string, state: 'ready' | 'waiting' | 'failed', isLost = false) =>
      withRelease(name, { step: 2, state }, isLost);
    const withSurplus = (name: string, withdrawn: boolean) =>
      plan(
        site(name, {
          releases: { [deploymentId]: release({ state: 'ready' }), [serviceId]: release({ spec: { withdrawn } }) },
        }),
      );
    const ofTwoFeeds = (name: string, releases: Record<string, ReturnType<typeof release>>) =>
      plan(site(name, { releases }), { feeds: [deployment, service] });
    const half = (state: 'waiting' | 'failed', revision = 'new') => ({
      [deploymentId]: release({ step: 2, state: 'ready' }),
      [serviceId]: release({ step: 2, state, revision }),
    });
    const cases: Record<string, [maxConcurrentClusters: number | undefined, SitePlan[], held: string]> = {
      'one cluster at a time is the default': [undefined, [old('a'), old('b'), old('c')], 'b c'],
      'maxConcurrentClusters allows more': [2, [old('a'), old('b'), old('c')], 'c'],
      'a healthy cluster frees its slot': [1, [updated('a', 'ready'), old('b'), old('c')], 'c'],
      'an unready cluster keeps its slot': [2, [updated('a', 'waiting'), old('b'), old('c')], 'c'],
      'an unready cluster keeps its slot even if it is lost': [1, [updated('a', 'waiting', true), old('b')], 'b'],
      'a cluster keeps its slot if only one of its feeds is unready': [
        1,
        [ofTwoFeeds('a', half('waiting')), old('b')],
        'b',
      ],
      'a failure takes all slots': [9, [updated('a', 'failed'), old('b')], 'b'],
      'the failure of one feed takes all slots': [9, [ofTwoFeeds('a', half('failed')), old('b')], 'b'],
      'a failure holds up a cluster of the same step': [9, [updated('a', 'failed'), old('b', { step: 2 })], 'b'],
      'a failure does not hold up a cluster that was updated later': [
        1,
        [updated('a', 'failed'), old('b', { step: 3 })],
        '',
      ],
      'a broken cluster goes first': [1, [old('a'), old('b', { state: 'failed' })], 'a'],
      'a cluster goes first if only one of its feeds is broken': [
        1,
        [old('a'), ofTwoFeeds('b', half('waiting', 'old'))],
        'a',
      ],
      'a new feed does not make a cluster broken': [
        1,
        [old('a'), ofTwoFeeds('b', { [deploymentId]: release({ state: 'ready' }) })],
        'b',
      ],
      'a lost cluster waits, and takes no slot': [1, [old('a', {}, true), old('b')], 'a'],
      'a cluster that has nothing never waits': [1, [updated('a', 'failed'), plan(site('b'))], ''],
      'dropping a feed is rolled out too': [
        1,
        [withSurplus('a', true), withSurplus('b', false), withSurplus('c', false)],
        'c',
      ],
    };
    for (const [title, [maxConcurrentClusters, plans, expected]] of Object.entries(cases)) {
      const held = heldBack({ ...spec, rollout: { ...(maxConcurrentClusters && { maxConcurrentClusters }) } }, plans);
      t.equal([...held].map((one) => one.site.name).join(' '), expected, title);
    }
    t.equal(heldBack(spec, [updated('a', 'failed'), old('b')]).size, 0, 'without spec.rollout nothing waits');
  },
);

function statusFor(
  plans: readonly SitePlan[],
  { problems = [], status, ...fields }: Partial<SubscriptionSpec> & { problems?: Problem[]; status?: object } = {},
) {
  const metadata = { name: 'web', generation: 7 };
  const subscription = { apiVersion: '', kind: '', metadata, spec: { ...spec, ...fields }, status } as Subscription;
  return subscriptionStatus({ subscription, plans, problems, nowMs });
}

t.test(
  "subscriptionStatus sums the clusters' replica counters, and ignores the report of a lost cluster",
  async (t) => {
    const reporting = (observedStatus: object) =>
      ({ state: 'ready', manifestStatuses: [{ ...deployment, observedStatus }] }) as const;
    const counts = {
      replicas: 1,
      readyReplicas: 2,
      updatedReplicas: 3,
      currentReplicas: 4,
      availableReplicas: 5,
      unavailableReplicas: 6,
      active: 7,
      succeeded: 8,
      failed: 9,
    };
    const plans = [
      withRelease('a', reporting(counts)),
      withRelease('b', reporting({ replicas: 10 })),
      withRelease('c', reporting({ replicas: 100 }), true),
    ];
    t.strictSame(asJson(statusFor(plans, { feeds: [deployment, service] })), {
      desiredReleases: 3,
      completedReleases: 2,
      bindingClusters: ['clusternet-a/a', 'clusternet-b/b', 'clusternet-c/c'],
      conditions: [
        {
          type: 'Ready',
          status: 'False',
          reason: 'ClusterLost',
          message: 'cluster c: Deployment shop/web: the cluster does not report',
          observedGeneration: 7,
          lastTransitionTime: '2026-01-01T00:00:00Z',
        },
      ],
      aggregatedStatuses: [
        {
          ...deployment,
          feedStatusSummary: { available: false, replicaStatus: { ...counts, replicas: 11 } },
          feedStatusDetails: [
            { clusterId: 'id-a', clusterName: 'a', available: true, replicaStatus: counts },
            { clusterId: 'id-b', clusterName: 'b', available: true, replicaStatus: { replicas: 10 } },
            { clusterId: 'id-c', clusterName: 'c', available: false, replicaStatus: {} },
          ],
        },
        { ...service, feedStatusSummary: { available: false, replicaStatus: {} }, feedStatusDetails: [] },
      ],
    });
    t.equal(statusFor(plans.slice(0, 2)).aggregatedStatuses[0]?.feedStatusSummary.available, true);
  },
);

t.test('the status of a Subscription with divided replicas lists the replica count of each cluster', async (t) => {
  const plans = [0, 1].map((failover) =>
    plan(site('a'), { feeds: [], shares: { [deploymentId]: { replicas: 2, failover } } }),
  );
  t.strictSame(statusFor([...plans, plan(site('c'))], { ...dynamic, feeds: [deployment, service] }).replicas, {
    'apps/v1/Deployment/shop/web': [2, 3],
    'v1/Service/shop/web': [],
  });
});

t.test("a Subscription's Ready condition reports the most urgent problem among its clusters", async (t) => {
  const ready = (...inputs: Parameters<typeof statusFor>) => {
    const [condition] = statusFor(...inputs).conditions;
    return `${condition?.status} ${condition?.reason}: ${condition?.message}`;
  };
  const plans = [
    withRelease('a', { state: 'ready' }),
    withRelease('b', { state: 'ready', revision: 'old' }),
    withRelease('c', { state: 'ready' }, true),
    withRelease('d', { state: 'ready', observedGeneration: 1 }),
    withRelease('e', { state: 'failed', reason: 'quota exceeded' }),
  ];
  t.strictSame(
    [1, 2, 3, 4, 5].map((count) => ready(plans.slice(0, count))),
    [
      'True Ready: all releases are ready',
      'False RolloutWaiting: cluster b: Deployment shop/web: not updated yet',
      'False ClusterLost: cluster c: Deployment shop/web: the cluster does not report',
      'False Progressing: cluster d: Deployment shop/web: not reported yet',
      'False Failed: cluster e: Deployment shop/web: quota exceeded',
    ],
  );
  t.equal(
    ready(plans, { problems: [{ reason: 'TooLarge', message: 'x'.repeat(2000) }] }),
    `False TooLarge: ${'x'.repeat(1024)}`,
  );
});

t.test("a Subscription's condition keeps its lastTransitionTime until the condition's status changes", async (t) => {
  const timeAfter = (conditions: unknown) =>
    statusFor([], { status: { conditions } }).conditions[0]?.lastTransitionTime;
  const old = { type: 'Ready', status: 'True', lastTransitionTime: '2020-01-01T00:00:00Z' };
  t.equal(timeAfter([null, old]), '2020-01-01T00:00:00Z');
  for (const conditions of [[{ ...old, status: 'False' }], [{ ...old, type: 'Other' }], 'nonsense'])
    t.equal(timeAfter(conditions), '2026-01-01T00:00:00Z');
});

t.test("a Subscription's FieldsIgnored condition lists the spec fields that have no effect", async (t) => {
  const subscribers = (fields: object) => ({
    subscribers: [{ clusterAffinity: {} }, { clusterAffinity: {}, ...fields }],
  });
  const [weights, subgroups] = [subscribers({ weight: 1 }), subscribers({ subGroupStrategy: { minClusters: 1 } })];
  const dividing = { schedulingStrategy: 'Dividing' } as const;
  const spread = { dynamicDividing: { strategy: 'Spread' } };
  const cases: [object, string | undefined][] = [
    [{}, undefined],
    [{ ...dividing, ...weights, dividingScheduling: { type: 'Static' } }, undefined],
    [{ ...dividing, dividingScheduling: { type: 'Dynamic', ...spread } }, undefined],
    [{ ...subgroups, schedulingBySubGroup: true }, undefined],
    [dividing, 'no subscriber has a weight, so every cluster gets all replicas'],
    [{ ...dynamic, ...weights }, 'weight needs static dividing'],
    [{ ...dividing, ...weights, dividingScheduling: spread }, 'dynamicDividing needs type: Dynamic'],
    [subgroups, 'subGroupStrategy needs schedulingBySubGroup'],
    [
      { ...weights, dividingScheduling: spread },
      'weight needs static dividing; dividingScheduling needs schedulingStrategy: Dividing',
    ],
  ];
  for (const [fields, message] of cases) {
    const ignored = statusFor([], fields)
      .conditions.slice(1)
      .map((one) => [one.type, one.status, one.reason, one.message]);
    t.strictSame(ignored, message ? [['FieldsIgnored', 'True', 'NoEffect', message]] : [], JSON.stringify(fields));
  }
});

t.test(
  'subscriptionStatus omits the per-cluster fields when a Subscription has too many clusters or releases',
  async (t) => {
    const feeds = Array.from({ length: 10 }, (_, i) => ({ ...service, name: `s${i}` }));
    const [small, large] = [plan(site('a')), plan(site('a'), { feeds })];
    const cases: [SitePlan, number, string[] | undefined][] = [
      [small, 500, undefined],
      [small, 501, ['feedStatusDetails']],
      [small, 2000, ['feedStatusDetails']],
      [small, 2001, ['feedStatusDetails', 'bindingClusters']],
      [large, 1000, ['feedStatusDetails']],
      [large, 1001, ['feedStatusDetails', 'replicas']],
    ];
    for (const [one, count, expected] of cases) {
      const { omitted, replicas, bindingClusters, aggregatedStatuses } = statusFor(
        Array<SitePlan>(count).fill(one),
        dynamic,
      );
      const fields = { feedStatusDetails: aggregatedStatuses[0]?.feedStatusDetails, replicas, bindingClusters };
      const absent = Object.entries(fields).flatMap(([name, value]) => (value ? [] : [name]));
      t.strictSame(
        [omitted, absent],
        [expected, expected ?? []],
        `${count} clusters with ${one.deliveries.size} feeds`,
      );
    }
  },
);
