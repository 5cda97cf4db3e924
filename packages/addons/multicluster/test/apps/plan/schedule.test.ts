/**
 * These tests check which clusters a Subscription is bound to, and how its replicas are divided among those clusters.
 */
import { seededRandomness } from '@flotilla/base';
import { seed } from '@flotilla/base/test/support/test-run';
import t from 'tap';
import { type Feed, feedId } from '../../../dist/apps/kinds/feed.js';
import type { BaseSpec, SubscriptionSpec } from '../../../dist/apps/kinds/objects.js';
import { byCapacity, byWeight, moveTowardsIdeal, sum } from '../../../dist/apps/plan/divide.js';
import { type Site, scheduleSubscription } from '../../../dist/apps/plan/schedule.js';
import {
  type SiteFields,
  deployment,
  deploymentId,
  feed,
  nowMs,
  release,
  service,
  site,
  statefulSet,
  statefulSetId,
} from '../../support/sites.ts';

const everyCluster = { feeds: [deployment], subscribers: [{ clusterAffinity: {} }] };
const evenly = {
  ...everyCluster,
  schedulingStrategy: 'Dividing',
  subscribers: [{ clusterAffinity: {}, weight: 1 }],
} as const;
const dynamic = { ...everyCluster, schedulingStrategy: 'Dividing', dividingScheduling: { type: 'Dynamic' } } as const;
const named = (name: string, weight?: number) => ({
  clusterAffinity: { matchLabels: { name } },
  ...(weight && { weight }),
});
const subgroupOf = (minClusters: number, more = {}) => ({
  ...everyCluster,
  schedulingBySubGroup: true,
  subscribers: [{ clusterAffinity: {}, subGroupStrategy: { minClusters }, ...more }],
});
const tainted = (effect: string, key = 'maintenance') => ({ taints: [{ key, effect }] }) as SiteFields;
const member: BaseSpec = { feeds: [], role: 'Member' };

const run = (spec: SubscriptionSpec, sites: readonly Site[], total: number | 'unknown' = 6) =>
  scheduleSubscription({
    spec,
    sites,
    nowMs,
    roundedUpElsewhere: () => 0,
    replicasOf: () => (total === 'unknown' ? undefined : total),
  });

/**
 * Runs the scheduler, and formats each binding as `NAME[:ROLE][=REPLICAS[+FAILOVER][?]]`. A `?` means that the clusters
 * have not yet reported how many replicas they have room for.
 */
function outline(...inputs: Parameters<typeof run>): string {
  const id = feedId(inputs[0].feeds[0] as Feed);
  const words = [...run(...inputs).bindings].map(([{ name }, { role, shares }]) => {
    const share = shares?.[id];
    const count =
      share && `=${share.replicas}${share.failover ? `+${share.failover}` : ''}${share.isPending ? '?' : ''}`;
    return `${name}${role === 'Member' ? '' : `:${role}`}${count ?? ''}`;
  });
  return words.join(' ');
}

/** Returns a cluster that already runs its share of a workload whose replicas are divided among clusters. */
function running(
  name: string,
  replicas: number,
  {
    id = deploymentId,
    failover = 0,
    capacity = 0,
    base = {},
    ...fields
  }: Omit<SiteFields, 'base'> & { id?: string; failover?: number; capacity?: number; base?: Partial<BaseSpec> } = {},
): Site {
  return site(name, {
    base: { ...member, shares: { [id]: { replicas, failover } }, ...base },
    releases: { [id]: release({ spec: { replicas: replicas + failover }, state: 'ready', capacity }) },
    ...fields,
  });
}

const inOrder = { present: [], rankOf: (cluster: number) => cluster };

t.test('byWeight divides replicas in proportion to the weights, rounded to the nearest replica', async (t) => {
  const cases: [total: number, weights: number[], shares: number[]][] = [
    [7, [1, 2], [2, 5]],
    [8, [2, 1], [5, 3]],
    [2, [2, 1], [1, 1]],
    [6, [170, 110, 60], [3, 2, 1]],
    [1, [0, 3, 5], [0, 0, 1]],
    [0, [1, 1], [0, 0]],
    [5, [0, 0], [0, 0]],
    [2 ** 31 - 1, [1, 1], [2 ** 30, 2 ** 30 - 1]],
  ];
  for (const [total, weights, shares] of cases) t.strictSame(byWeight(total, weights, inOrder), shares);
});

t.test(
  'if clusters tie for a leftover replica, byWeight prefers the cluster that already runs the replica, and then the cluster that ranks first',
  async (t) => {
    t.strictSame(byWeight(5, [1, 1, 1], inOrder), [2, 2, 1]);
    t.strictSame(byWeight(5, [1, 1, 1], { ...inOrder, rankOf: (cluster) => -cluster }), [1, 2, 2]);
    t.strictSame(byWeight(5, [1, 1, 1], { ...inOrder, present: [1, 1, 2] }), [2, 1, 2]);
  },
);

t.test("byWeight never reduces a cluster's share when the total grows, for any weights and ranks", async (t) => {
  const [random, wrong] = [seededRandomness(seed), [] as unknown[]];
  const draw = (below: number): number => Math.floor(random.next() * below);
  for (let round = 0; round < 200; round++) {
    const weights = [1 + draw(200), ...Array.from({ length: draw(8) }, () => draw(round % 2 ? 4 : 200))];
    let present: readonly number[] = weights.map(() => 0);
    for (let total = 1; total <= 40; total++) {
      const ranks = weights.map(() => draw(100));
      const shares = byWeight(total, weights, { present, rankOf: (cluster) => ranks[cluster] ?? 0 });
      if (sum(shares) !== total || present.some((count, i) => count > (shares[i] ?? 0))) wrong.push({ weights, total });
      present = shares;
    }
  }
  t.strictSame(wrong, []);
});

t.test("byCapacity divides only the change in replicas, and never exceeds a cluster's free capacity", async (t) => {
  t.strictSame(byCapacity(6, [0, 0], [10, 20]), [2, 4]);
  t.strictSame(byCapacity(8, [0, 0], [10, 20]), [3, 5], 'the largest remainder is rounded up');
  t.strictSame(byCapacity(9, [5, 0], [6, 7]), [6, 3]);
  t.strictSame(byCapacity(50, [5, 0], [2, 7]), [5, 7], 'replicas stay in a cluster that has shrunk');
  t.strictSame(byCapacity(3, [4, 2], [0, 100]), [2, 1]);
  t.strictSame(byCapacity(4, [1, 1], []), [1, 1]);
});

t.test(
  'moveTowardsIdeal approaches the ideal replica count of each cluster by scaling only up or only down, and never moves a replica between clusters',
  async (t) => {
    t.strictSame(moveTowardsIdeal([2, 2, 2], [3, 3, 0]), [3, 3, 0]);
    t.strictSame(moveTowardsIdeal([3, 3, 2], [3, 3, 0]), [3, 3, 2]);
    t.strictSame(moveTowardsIdeal([2, 1, 1], [3, 3, 0]), [2, 2, 0]);
    t.strictSame(moveTowardsIdeal([1, 5, 2], [0, 0, 6]), [0, 2, 6]);
    t.strictSame(moveTowardsIdeal([2, 6, 0], [0, 0, 5]), [1, 2, 5]);
  },
);

t.test('scheduleSubscription chooses clusters by label selectors, taints and subgroups', async (t) => {
  const tolerant = {
    ...everyCluster,
    clusterTolerations: [{ key: 'maintenance', operator: 'Exists' }],
  } as SubscriptionSpec;
  const [a, b, c] = [site('a'), site('b'), site('c')];
  const cases: Record<string, [SubscriptionSpec, Site[], string]> = {
    'an empty selector matches every cluster': [everyCluster, [a, b], 'a b'],
    'subscribers add up': [{ ...everyCluster, subscribers: [named('c'), named('a')] }, [a, b, c], 'a c'],
    'NoSchedule keeps a new Subscription away': [everyCluster, [site('a', tainted('NoSchedule')), b], 'b'],
    'NoSchedule leaves a bound one alone': [everyCluster, [site('a', { ...tainted('NoSchedule'), base: member })], 'a'],
    'a cluster whose work is being withdrawn counts as new': [
      everyCluster,
      [site('a', { ...tainted('NoSchedule'), base: { feeds: [] } })],
      '',
    ],
    'NoExecute withdraws a bound one': [everyCluster, [site('a', { ...tainted('NoExecute'), base: member }), b], 'b'],
    'only a tolerated taint has no effect': [
      tolerant,
      [site('a', tainted('NoExecute')), site('b', tainted('NoSchedule', 'other'))],
      'a',
    ],
    'PreferNoSchedule excludes nothing': [everyCluster, [site('a', tainted('PreferNoSchedule'))], 'a'],
    'a subgroup takes its first matches': [subgroupOf(2), [a, b, c], 'a b'],
    'a subgroup avoids PreferNoSchedule': [subgroupOf(1), [site('a', tainted('PreferNoSchedule')), b], 'b'],
    'a subgroup prefers a stand-in to a new cluster': [
      subgroupOf(1),
      [a, site('b', { base: { feeds: [], role: 'StandIn' } })],
      'b',
    ],
    'a subgroup prefers a member to a stand-in': [
      subgroupOf(1),
      [site('a', { base: { feeds: [], role: 'StandIn' } }), site('b', { base: member })],
      'b',
    ],
    'minClusters needs schedulingBySubGroup': [{ ...subgroupOf(1), schedulingBySubGroup: false }, [a, b], 'a b'],
    'a lost cluster keeps a replicated feed': [everyCluster, [site('a', { isLost: true, base: member }), b], 'a b'],
  };
  for (const [title, [spec, sites, expected]] of Object.entries(cases)) t.equal(outline(spec, sites), expected, title);
});

t.test(
  "scheduleSubscription omits optional fields, such as replica shares, from a cluster's assignment unless the Subscription needs them",
  async (t) => {
    const baseFor = (spec: SubscriptionSpec) => [...run(spec, [site('a')]).bindings.values()][0];
    t.strictSame(baseFor(everyCluster), { feeds: [deployment], role: 'Member' });
    t.strictSame(baseFor({ ...everyCluster, preserveResourcesOnDeletion: true }), {
      feeds: [deployment],
      role: 'Member',
      preserveResourcesOnDeletion: true,
    });
    t.equal(baseFor(subgroupOf(1))?.subgroups?.length, 1);
    const feeds = [
      service,
      deployment,
      feed('apps/v1', 'ReplicaSet'),
      statefulSet,
      feed('apps/v1', 'DaemonSet'),
      feed('example.com/v1', 'Deployment'),
    ];
    t.strictSame(
      Object.keys(baseFor({ ...evenly, feeds })?.shares ?? {}),
      [deploymentId, 'apps/ReplicaSet/shop/web', statefulSetId],
      'three kinds are divided',
    );
  },
);

t.test(
  "a Subscription that selects one cluster from a subgroup stays on its current cluster, even if another candidate's name sorts first",
  async (t) => {
    const [base] = run(subgroupOf(1), [site('b')]).bindings.values();
    t.equal(outline(subgroupOf(1), [site('a', { base: member }), site('b', { base })]), 'b');
  },
);

t.test(
  "a Subscription with static dividing splits replicas among clusters by weight, and starts replacements for an unreachable cluster's replicas",
  async (t) => {
    const [a, b] = [running('a', 2), running('b', 2)];
    const back = (fields: Parameters<typeof release>[0]) =>
      running('c', 2, { base: { role: 'Away' }, releases: { [deploymentId]: release(fields) } });
    const weighted = (...subscribers: SubscriptionSpec['subscribers']) => ({ ...evenly, subscribers });
    const cases: Record<string, [SubscriptionSpec, Site[], string]> = {
      'the weights of several subscribers add up': [
        weighted({ clusterAffinity: {}, weight: 1 }, named('b', 1)),
        [a, b],
        'a=2 b=4',
      ],
      'a subscriber without a weight gets nothing': [weighted(named('a'), named('b', 1)), [a, b], 'a=0 b=6'],
      'without any weight nothing is divided': [weighted(named('a')), [a], 'a'],
      'Replication ignores weights': [{ ...evenly, schedulingStrategy: 'Replication' }, [a], 'a'],
      'Replication ignores the type Dynamic': [{ ...dynamic, schedulingStrategy: 'Replication' }, [a], 'a'],
      'the type Static is the default': [{ ...evenly, dividingScheduling: { type: 'Static' } }, [a, b], 'a=3 b=3'],
      'a new cluster takes replicas from the others': [evenly, [running('a', 6), site('b')], 'a=3 b=3'],
      'a lost cluster keeps its share': [evenly, [a, b, running('c', 2, { isLost: true })], 'a=2+1 b=2+1 c:Away=2'],
      'failover follows the weights': [
        weighted(named('a', 1), named('b', 2), named('c', 3)),
        [a, b, running('c', 3, { isLost: true })],
        'a=1+1 b=2+2 c:Away=3',
      ],
      'clusters without a weight take over evenly': [
        weighted(named('a'), named('b'), named('c', 1)),
        [a, b, running('c', 6, { isLost: true })],
        'a=0+3 b=0+3 c:Away=6',
      ],
      'a report from before the loss does not end the failover': [
        evenly,
        [a, back({ state: 'ready' })],
        'a=3+3 c:Away=3',
      ],
      'a new report that is not ready does not end the failover': [
        evenly,
        [a, back({ spec: { recheck: true }, state: 'waiting' })],
        'a=3+3 c:Away=3',
      ],
      'a new report that is ready ends the failover': [
        evenly,
        [a, back({ spec: { recheck: true }, state: 'ready' })],
        'a=3 c=3',
      ],
      'a cluster that is back without a release is a member at once': [
        evenly,
        [a, site('c', { base: { feeds: [], role: 'Away' } })],
        'a=3 c=3',
      ],
    };
    for (const [title, [spec, sites, expected]] of Object.entries(cases))
      t.equal(outline(spec, sites), expected, title);
    t.equal(outline(evenly, [running('a', 5), site('b')], 'unknown'), 'a=5 b=0', 'without a template the shares stay');
    t.equal(outline(evenly, [site('a')], 'unknown'), 'a', 'without a template nothing new is divided');
  },
);

t.test(
  'while all clusters chosen for a Subscription are unreachable, a substitute cluster runs its Deployments, but not its StatefulSets or Jobs',
  async (t) => {
    const passive = [
      ...['Namespace', 'Service', 'ServiceAccount', 'ConfigMap', 'Secret'].map((kind) => feed('v1', kind)),
      feed('rbac.authorization.k8s.io/v1', 'Role'),
      feed('networking.k8s.io/v1', 'Ingress'),
      feed('scheduling.k8s.io/v1', 'PriorityClass'),
    ];
    const active = [
      statefulSet,
      feed('batch/v1', 'Job'),
      feed('v1', 'Pod'),
      feed('v1', 'SecretAgent'),
      feed('serving.knative.dev/v1', 'Service'),
    ];
    const spec = {
      ...subgroupOf(1, { weight: 1 }),
      schedulingStrategy: 'Dividing',
      feeds: [deployment, ...passive, ...active],
    } as const;
    const sites = [running('a', 6, { isLost: true }), site('b', { isLost: true }), site('c'), site('d')];
    t.equal(outline(spec, sites), 'a:Away=6 c:StandIn=0+6');
    const standIn = [...run(spec, sites).bindings.values()][1];
    t.strictSame(standIn?.feeds, [deployment, ...passive]);
    t.strictSame(standIn?.shares?.[statefulSetId], { replicas: 0, failover: 0 });
    const ofTwo = { ...spec, subscribers: subgroupOf(2, { weight: 1 }).subscribers };
    t.equal(
      outline(ofTwo, [running('a', 3, { isLost: true }), running('b', 3), site('c')]),
      'a:Away=3 b=3+3',
      'one member is enough',
    );
  },
);

t.test(
  'scheduleSubscription never assigns a StatefulSet replica to a second cluster while the first cluster may still run it',
  async (t) => {
    const spec = { ...evenly, feeds: [statefulSet] };
    const has = (name: string, replicas: number, fields = {}) =>
      running(name, replicas, { id: statefulSetId, ...fields });
    const onlyA = { ...spec, subscribers: [named('a', 1)] };
    const replicated = (name: string, isLost = false) =>
      site(name, { isLost, base: member, releases: { [statefulSetId]: release() } });
    const cases: Record<string, [SubscriptionSpec, Site[], string]> = {
      'a new cluster takes none': [spec, [has('a', 6), site('b')], 'a=6 b=0'],
      'a change of the subscribers divides anew': [
        spec,
        [has('a', 6, { base: { dividedFor: 'others' } }), site('b')],
        'a=3 b=3',
      ],
      'a lost cluster keeps its own': [spec, [has('a', 1), has('b', 4, { isLost: true })], 'a=2 b=4'],
      'a lost cluster keeps its replicas even if they exceed the total': [
        spec,
        [has('a', 1), has('b', 9, { isLost: true })],
        'a=0 b=9',
      ],
      'a lost cluster keeps its replicas even if it no longer matches': [
        onlyA,
        [has('a', 2), has('b', 4, { isLost: true })],
        'a=2',
      ],
      'a reachable cluster that no longer matches gives them up': [onlyA, [has('a', 2), has('b', 4)], 'a=6'],
      'a lost cluster with a NoExecute taint gives its replicas up': [
        spec,
        [has('a', 2), has('b', 4, { isLost: true, ...tainted('NoExecute') })],
        'a=6',
      ],
      'a lost cluster with another taint keeps its replicas': [
        onlyA,
        [has('a', 2), has('b', 4, { isLost: true, ...tainted('NoSchedule') })],
        'a=2',
      ],
      'a feed that was replicated shrinks to its shares': [
        spec,
        [replicated('a'), replicated('b'), site('c')],
        'a=3 b=3 c=0',
      ],
      'a replicated feed is not divided while one of its clusters is lost': [
        spec,
        [replicated('a'), replicated('b', true)],
        'a b',
      ],
    };
    for (const [title, [one, sites, expected]] of Object.entries(cases)) t.equal(outline(one, sites), expected, title);
  },
);

t.test(
  'a Subscription with dynamic dividing waits up to 5 s for clusters to report their free capacity, and then splits its replicas by that capacity',
  async (t) => {
    const pending = { ...member, shares: { [deploymentId]: { replicas: 0, failover: 0, isPending: true } } };
    const asked = (name: string, fields: Parameters<typeof release>[0]) =>
      site(name, { base: pending, releases: { [deploymentId]: release(fields) } });
    const answered = asked('a', { capacity: 10, ageMs: 0 });
    const cases: Record<string, [Site[], string]> = {
      'new clusters are asked first': [[site('a'), site('b')], 'a=0? b=0?'],
      'an answer waits for the others': [[answered, asked('b', { ageMs: 4999 })], 'a=0? b=0?'],
      'the wait for a prediction ends after 5 s': [[answered, asked('b', { ageMs: 5000 })], 'a=6 b=0'],
      'a release that could not be created is not awaited': [[answered, site('b', { base: pending })], 'a=6 b=0'],
      'a lost cluster is not awaited': [[answered, site('b', { isLost: true })], 'a=6 b:Away=0'],
      'all answers divide': [[answered, asked('b', { capacity: 20, ageMs: 0 })], 'a=2 b=4'],
      'running replicas stay while a new cluster is asked': [
        [running('a', 4, { capacity: 9 }), running('b', 0), site('c')],
        'a=4 b=0 c=0?',
      ],
      'a lost cluster does not grow': [
        [running('a', 1, { capacity: 9 }), running('b', 1, { capacity: 99, isLost: true })],
        'a=5+1 b:Away=1',
      ],
      'failover takes only what is free': [
        [running('a', 2, { capacity: 3 }), running('b', 4, { isLost: true })],
        'a=2+1 b:Away=4',
      ],
      'replicas that have failed over stay': [
        [
          running('a', 2, { capacity: 4, failover: 2 }),
          running('b', 2, { capacity: 99 }),
          running('c', 2, { isLost: true }),
        ],
        'a=2+2 b=2 c:Away=2',
      ],
    };
    for (const [title, [sites, expected]] of Object.entries(cases)) t.equal(outline(dynamic, sites), expected, title);
  },
);

t.test('scheduleSubscription reports why replicas could not be assigned to any cluster', async (t) => {
  const unschedulable = (detail: string) => [{ reason: 'Unschedulable', message: `Deployment shop/web: ${detail}` }];
  t.strictSame(run(everyCluster, []).problems, [
    { reason: 'NoClusters', message: 'no schedulable cluster matches the subscribers' },
  ]);
  t.strictSame(run(evenly, [site('a')]).problems, []);
  t.strictSame(
    run(dynamic, [running('a', 6), site('b')]).problems,
    unschedulable('waiting for the clusters to report their capacity'),
  );
  t.strictSame(
    run(dynamic, [running('a', 0, { capacity: 5 })]).problems,
    unschedulable('no cluster can take 1 of its replicas'),
  );
  t.strictSame(
    run(evenly, [running('a', 6, { isLost: true })]).problems,
    unschedulable('no cluster can take 6 of its replicas'),
  );
  t.strictSame(
    run(evenly, [running('a', 3, { isLost: true }), running('b', 3)]).problems,
    [],
    'failover replicas count',
  );
  const lostStateful = running('a', 6, { id: statefulSetId, isLost: true });
  t.strictSame(
    run({ ...evenly, feeds: [statefulSet] }, [lostStateful]).problems,
    [],
    'a stateful replica stays placed',
  );
});
