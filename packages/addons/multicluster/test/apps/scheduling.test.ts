/**
 * These tests run the hub together with the agents of several in-memory child clusters. They check how Subscriptions
 * are scheduled, failed over and rolled out.
 */
import { deployments, jobs, nodes, statefulSets } from '@flotilla/api';
import { managedClusters } from '@flotilla/multicluster';
import { bases, subscriptions } from '@flotilla/multicluster/apps';
import t from 'tap';
import { configMap, merge, startFleet, web, workload } from '../support/fleet.ts';

const weighted = (weights: Record<string, number>) => ({
  schedulingStrategy: 'Dividing' as const,
  subscribers: Object.entries(weights).map(([name, weight]) => ({
    clusterAffinity: { matchLabels: { name } },
    weight,
  })),
});
const evenly = { schedulingStrategy: 'Dividing', subscribers: [{ clusterAffinity: {}, weight: 1 }] } as const;
const dynamic = { schedulingStrategy: 'Dividing', dividingScheduling: { type: 'Dynamic' } } as const;
const node = (name: string, cpu: string, spec = {}) => ({
  apiVersion: 'v1',
  kind: 'Node',
  metadata: { name },
  spec,
  status: { allocatable: { cpu, pods: '110' } },
});
const evict = { key: 'off', effect: 'NoExecute' };

t.test(
  'a replicated Subscription deploys all replicas to each cluster, aggregates the status, and then causes no more API calls',
  async (t) => {
    const { subscribe, replicas, status, server, children, clock, hub } = await startFleet(t);
    await subscribe([workload({ replicas: 2 })]);
    t.strictSame(await replicas(), [2, 2, 2]);
    t.hasStrict(await status(), {
      bindingClusters: ['clusternet-a/a', 'clusternet-b/b', 'clusternet-c/c'],
      completedReleases: 3,
      conditions: [{ type: 'Ready', status: 'True' }],
      aggregatedStatuses: [
        {
          feedStatusSummary: { available: true, replicaStatus: { readyReplicas: 6 } },
          feedStatusDetails: [{ clusterName: 'a' }],
        },
      ],
    });
    const revisions = () => [server, children[0].server].map(({ history }) => history.revision);
    const before = revisions();
    for (const part of [hub, children[0].agent]) await part.stop().then(part.start);
    await clock.advance(10_000);
    t.strictSame(revisions(), before, 'restarts change nothing');
    let calls = 0;
    server.intercept = children[0].server.intercept = () => void calls++;
    await clock.advance(200_000);
    t.equal(calls, 0);
  },
);

t.test("a Subscription with static dividing splits a Deployment's replicas among clusters by weight", async (t) => {
  const { subscribe, store, replicas, status } = await startFleet(t);
  await subscribe([workload()], weighted({ a: 1, b: 2 }));
  t.strictSame((await status())?.replicas, { 'apps/v1/Deployment/shop/web': [2, 4] });
  await store(workload({ replicas: 8 }));
  t.strictSame(await replicas(), [3, 5, undefined]);
  await subscribe([workload()], weighted({ b: 0, c: 0 }));
  t.strictSame(await replicas(), [undefined, 6, 6]);
  t.match((await status())?.conditions[1], { type: 'FieldsIgnored', message: 'no subscriber has a weight' });
});

t.test(
  'clusters with equal weights take turns at receiving leftover replicas, both within a Subscription and across Subscriptions',
  async (t) => {
    const { subscribe, status } = await startFleet(t);
    const named = (name: string) => ({ ...workload({ replicas: 1 }), metadata: { ...web, name } });
    const counts = async (name: string) => Object.values((await status(name))?.replicas ?? {}).map(String);
    await subscribe(['1', '2', '3', '4'].map(named), weighted({ a: 1, b: 1 }));
    const first = await counts('web');
    t.strictSame(first.toSorted(), ['0,1', '0,1', '1,0', '1,0']);
    const singles = ['5', '6', '7', '8'];
    for (const name of singles) await subscribe([named(name)], weighted({ a: 1, b: 1 }), name);
    t.strictSame((await Promise.all(singles.map(counts))).flat().sort(), ['0,1', '0,1', '1,0', '1,0']);
    await subscribe(['2', '3', '4'].map(named), weighted({ a: 1, b: 1 }));
    t.strictSame(await counts('web'), first.slice(1), 'a replica that runs stays');
  },
);

t.test(
  "when a Deployment's replicas move between clusters, the source cluster scales down only after the replicas in the target cluster are ready",
  async (t) => {
    const { subscribe, replicas, statefulReplicas, images, settle, hub, children } = await startFleet(t);
    const [a, b, c] = children;
    const feeds = (image = 'v1') => [workload({ replicas: 4, image }), workload({ kind: 'StatefulSet', replicas: 4 })];
    await subscribe(feeds(), weighted({ a: 1 }));
    await b.controller.stop();
    await subscribe(feeds(), weighted({ a: 1, b: 3 }));
    await hub.stop().then(hub.start).then(settle);
    t.strictSame(await replicas(), [4, 3, undefined]);
    t.strictSame(await statefulReplicas(), [1, 3, undefined], 'stateful replicas do not overlap');
    await subscribe(feeds('v2'), weighted({ b: 1 }));
    t.strictSame(await replicas(), [4, 4, undefined], 'a cluster that is no longer chosen waits too');
    t.strictSame(
      [await images(), await statefulReplicas()],
      [
        ['v1', 'v2', undefined],
        [0, 4, undefined],
      ],
    );
    b.controller.start();
    await settle();
    t.strictSame([await replicas(), await a.get(statefulSets)], [[undefined, 4, undefined], undefined]);

    await c.controller.stop();
    await c.client.resource(nodes).create(node('1', '8'));
    await subscribe([workload({ replicas: 4 })], { ...dynamic, subscribers: weighted({ c: 0 }).subscribers });
    t.strictSame(
      await replicas(),
      [undefined, 4, 4],
      'a cluster that is no longer chosen also waits under dynamic dividing',
    );
    await b.taint(evict);
    t.strictSame(await replicas(), [undefined, undefined, 4], 'NoExecute does not wait');
  },
);

t.test('the hub schedules the waiting Subscriptions of a namespace in descending order of priority', async (t) => {
  const { subscribe, hub, settle, parent } = await startFleet(t);
  await hub.stop();
  const priorities = { a: { priority: -1 }, b: {}, c: { priority: 100 }, d: { priority: 1 } };
  for (const [name, priority] of Object.entries(priorities))
    await subscribe([configMap({}, name)], { subscribers: weighted({ a: 0 }).subscribers, ...priority }, name);
  hub.start();
  await settle();
  const { items } = await parent.resource(bases).list();
  const inOrder = items.toSorted((a, b) => Number(a.metadata.resourceVersion) - Number(b.metadata.resourceVersion));
  t.strictSame(
    inOrder.map(({ spec }) => spec.feeds[0]?.name),
    ['c', 'd', 'b', 'a'],
  );
});

t.test(
  "dynamic dividing assigns replicas by each node's free capacity, and does not move running replicas",
  async (t) => {
    const {
      subscribe,
      store,
      replicas,
      condition,
      clock,
      children: [a, b, c],
    } = await startFleet(t);
    for (const one of [node('1', '1900m'), node('2', '2900m')]) await a.client.resource(nodes).create(one);
    await b.client.resource(nodes).create(node('1', '6'));
    await c.client.resource(nodes).create(node('1', '100', { taints: [evict] }));
    await subscribe([workload()], dynamic);
    t.strictSame(await replicas(), [2, 4, 0]);
    t.equal((await a.get(deployments))?.metadata.generation, 1, 'nothing is applied before the division');
    await store(workload({ replicas: 12 }));
    t.strictSame(await replicas(), [3, 6, 0]);
    t.match(await condition(), { reason: 'Unschedulable', message: 'take 3 of' });
    await c.client.resource(nodes).create(node('2', '100'));
    await clock.advance(20_000);
    t.strictSame(await replicas(), [3, 6, 3]);
    await b.lose();
    t.strictSame(await replicas(), [3, 6, 9]);
    await b.recover();
    await store(workload({ replicas: 4 }));
    t.strictSame(await replicas(), [1, 2, 1]);
  },
);

t.test('dynamic dividing proceeds without a child cluster that reports no capacity prediction', async (t) => {
  const {
    subscribe,
    replicas,
    settle,
    children: [a, b],
  } = await startFleet(t);
  await a.client.resource(nodes).create(node('1', '8'));
  await b.agent.stop();
  await subscribe([workload()], dynamic).then(settle).then(settle);
  t.strictSame(await replicas(), [6, undefined, 0]);
});

t.test(
  "an unreachable cluster's replicas are replaced in other clusters, and the replacements stay until the recovered cluster's replicas are ready",
  async (t) => {
    const {
      subscribe,
      replicas,
      condition,
      settle,
      hub,
      children: [, , c],
    } = await startFleet(t);
    await subscribe([workload()], evenly);
    await c.lose();
    t.strictSame(await replicas(), [3, 3, 2]);
    t.match(await condition(), { reason: 'ClusterLost' });
    await hub.stop().then(hub.start);
    await c.controller.stop();
    await merge(c.client, deployments, web, { status: { availableReplicas: 0 } }, { subresource: 'status' });
    await c.taint();
    t.strictSame(await replicas(), [3, 3, 2], 'the report from before the loss is not believed');
    await c.recover();
    t.strictSame(await replicas(), [3, 3, 2]);
    c.controller.start();
    await settle();
    t.strictSame(await replicas(), [2, 2, 2]);
    t.match(await condition(), { status: 'True' });
  },
);

t.test(
  'StatefulSet replicas leave a lost cluster only after an administrator adds a NoExecute taint to it',
  async (t) => {
    const {
      subscribe,
      statefulReplicas,
      addChild,
      children: [, , c],
    } = await startFleet(t);
    await subscribe([workload({ kind: 'StatefulSet' })], evenly);
    const d = await addChild('d');
    await c.lose();
    t.strictSame(await statefulReplicas(), [2, 2, 2]);
    await d.taint(evict);
    await c.taint(evict);
    t.strictSame(await statefulReplicas(), [3, 3, 2]);
    c.agent.start();
    await c.taint(evict);
    t.strictSame(await statefulReplicas(), [3, 3, undefined]);
  },
);

t.test(
  "when the cluster chosen for a Subscription becomes unreachable, a substitute cluster gets the Subscription's Deployment but not its Job",
  async (t) => {
    const {
      subscribe,
      replicas,
      children: [a, b, c],
    } = await startFleet(t);
    const job = {
      apiVersion: 'batch/v1',
      kind: 'Job',
      metadata: web,
      spec: { template: workload({ pod: { restartPolicy: 'Never' } }).spec.template },
    };
    await b.taint({ key: 'new', effect: 'NoSchedule' });
    await subscribe([workload(), job], {
      ...evenly,
      schedulingBySubGroup: true,
      subscribers: [{ ...evenly.subscribers[0], subGroupStrategy: { minClusters: 1 } }],
    });
    await a.client.resource(jobs).delete(web, { propagationPolicy: 'Background' });
    await a.lose();
    t.strictSame([await replicas(), await c.get(jobs)], [[6, undefined, 6], undefined]);
    await a.recover();
    t.strictSame(await replicas(), [6, undefined, undefined]);
    await a.agent.stop();
    a.server.intercept = () => Promise.reject(new Error('down'));
    await a.recover();
    a.server.intercept = () => undefined;
    await a.agent.stop().then(a.recover);
    t.equal(await a.get(jobs), undefined, 'a deleted Job does not run again');
  },
);

t.test(
  'a multicluster rollout stops at the first unhealthy cluster, and the next version goes to that cluster first',
  async (t) => {
    const {
      subscribe,
      store,
      images,
      replicas,
      condition,
      hub,
      settle,
      children: [a, b],
    } = await startFleet(t);
    await subscribe([workload()], { ...evenly, rollout: {} });
    await a.lose();
    await store(workload({ image: 'bad' }));
    t.strictSame(await images(), ['v1', 'bad', 'v1']);
    t.match(await condition(), { status: 'False', message: 'cluster b: Deployment shop/web: 0 of 3' });
    await hub.stop().then(hub.start);
    await a.recover();
    await store(workload({ image: 'bad-too' }));
    t.strictSame(await images(), ['v1', 'bad-too', 'v1']);
    await b.lose();
    t.strictSame(
      [await images(), await replicas()],
      [
        ['v1', 'bad-too', 'v1'],
        [3, 2, 3],
      ],
      'failover goes on, with the old version',
    );
    await b.recover();
    await store(workload({ image: 'v2' })).then(settle);
    t.strictSame(
      [await images(), await replicas()],
      [
        ['v2', 'v2', 'v2'],
        [2, 2, 2],
      ],
    );
    await subscribe([workload({ image: 'bad' })], { ...evenly, rollout: { maxConcurrentClusters: 2 } });
    t.strictSame(await images(), ['bad', 'bad', 'v2']);
  },
);

t.test('a multicluster rollback does not wait for a lost cluster that the bad version never reached', async (t) => {
  const { subscribe, store, images, children } = await startFleet(t);
  await children[2].controller.stop();
  await subscribe([workload()], { rollout: {} });
  await children[2].lose();
  await store(workload({ image: 'bad' }));
  t.strictSame(await images(), ['bad', 'v1', 'v1']);
  await store(workload());
  t.strictSame(await images(), ['v1', 'v1', 'v1']);
});

t.test(
  'editing or recreating a Subscription neither moves a StatefulSet replica as a side effect nor runs it in two clusters',
  async (t) => {
    const { subscribe, unsubscribe, store, addChild, statefulReplicas, children } = await startFleet(t);
    const set = (replicas: number) => workload({ kind: 'StatefulSet', replicas });
    await subscribe([set(12)]);
    await children[2].lose();
    await subscribe([set(12)], evenly);
    t.strictSame(await statefulReplicas(), [12, 12, 12]);
    await children[2].recover();
    await children[2].lose();
    await unsubscribe();
    await subscribe([set(12)], evenly);
    t.strictSame(await statefulReplicas(), [4, 4, 4]);
    await children[2].recover();
    await addChild('d');
    await store(set(13));
    t.strictSame(await statefulReplicas(), [4, 4, 4]);
  },
);

t.test(
  'a Subscription that picks one cluster for each of two label selectors keeps its current cluster when another cluster starts to match both selectors',
  async (t) => {
    const {
      subscribe,
      parent,
      settle,
      replicas,
      children: [a, , c],
    } = await startFleet(t);
    const label = ({ at }: typeof a, labels: object) =>
      merge(parent, managedClusters, at, { metadata: { labels } }).then(settle);
    const subscribers = ['north', 'gpu'].map((key) => ({
      clusterAffinity: { matchLabels: { [key]: '' } },
      subGroupStrategy: { minClusters: 1 },
    }));
    await label(c, { north: '' });
    await subscribe([workload()], { schedulingBySubGroup: true, subscribers });
    await label(a, { north: '', gpu: '' });
    t.strictSame(await replicas(), [6, undefined, 6]);
  },
);

t.test(
  'the API server rejects a Subscription with Clusternet fields or values that Flotilla does not support',
  async (t) => {
    const { apply } = await startFleet(t);
    const write = (spec: object) => apply(subscriptions, web, { spec: { feeds: [], ...evenly, ...spec } });
    await t.rejects(write({ preemptionPolicy: 'PreemptNever' }), /preemptionPolicy/);
    await t.rejects(write({ schedulerName: 'other' }), /Unsupported value/);
    await t.rejects(write({ dividingScheduling: { dynamicDividing: { strategy: 'Binpack' } } }), /Binpack/);
    await t.rejects(write({ schedulingBySubGroup: true }), /needs a subGroupStrategy/);
  },
);
