/**
 * Tests preemption: how victims are chosen, and what happens if the cluster changes before the preempting pod is bound.
 */
import { type Pod, nodes, notFound, podDisruptionBudgets, pods } from '@flotilla/api';
import type { ApiClient } from '@flotilla/api-client';
import { seededRandomness } from '@flotilla/base';
import { buildNodeTable, buildSnapshot } from '@flotilla/scheduler';
import t, { type Test } from 'tap';
import { cluster } from './support/cluster.ts';
import { cyclesOver, standardProfile } from './support/cycles.ts';
import { create } from './support/devices.ts';
import { node, pod } from './support/objects.ts';

const named = (name: string) => ({ namespace: 'default', name });
const merge = (body: unknown) => ({ type: 'application/merge-patch+json', body }) as const;

async function endingPods(client: ApiClient): Promise<readonly string[]> {
  const { items } = await client.resource(pods).list();
  return items.filter(({ metadata }) => metadata.deletionTimestamp).map(({ metadata }) => metadata.name);
}

/**
 * Starts a cluster with two nodes that each run one large pod. `preempt` creates the pod `urgent`, which should evict
 * the pod on node `a` because that one has the lower priority.
 */
async function twoFullNodes(t: Test) {
  const fixture = await cluster(t);
  const { client, run, pod: get } = fixture;
  for (const name of ['a', 'b']) await client.resource(nodes).create(node(name));
  await client.resource(pods).create(pod('on-a', { nodeName: 'a', cpu: '3', priority: 1 }));
  await client.resource(pods).create(pod('on-b', { nodeName: 'b', cpu: '3', priority: 2 }));
  return {
    ...fixture,
    async preempt(): Promise<void> {
      await client.resource(pods).create(pod('urgent', { cpu: '3', priority: 10 }));
      await run(500);
    },
    nominated: async () => (await get('urgent')).status?.nominatedNodeName,
    ending: () => endingPods(client),
  };
}

const holder = (name: string, nodeName: string, cpu: string, priority: number): Pod =>
  pod(name, { nodeName, cpu, priority, labels: { name } });

/**
 * The test cases for victim selection. Each node has 4 CPUs, a PodDisruptionBudget protects the pod `guarded`, and the
 * preempting pod requests 2 CPUs.
 */
const orders: readonly (readonly [rule: string, holders: readonly Pod[], victims: readonly string[]])[] = [
  [
    'evicts a higher-priority pod on another node rather than violate a PodDisruptionBudget',
    [holder('guarded', 'a', '4', 1), holder('high', 'b', '4', 5)],
    ['high'],
  ],
  [
    'evicts a higher-priority pod on the same node rather than violate a PodDisruptionBudget',
    [holder('guarded', 'a', '2', 1), holder('high', 'a', '2', 5)],
    ['high'],
  ],
  [
    'violates a PodDisruptionBudget when there is no other victim',
    [holder('guarded', 'a', '4', 1), holder('equal', 'b', '4', 10)],
    ['guarded'],
  ],
  [
    'evicts two lower-priority pods rather than one higher-priority pod',
    [
      holder('high', 'a', '4', 5),
      holder('stays', 'b', '2', 10),
      holder('low-1', 'b', '1', 4),
      holder('low-2', 'b', '1', 4),
    ],
    ['low-1', 'low-2'],
  ],
  [
    'chooses the node with the lower sum of victim priorities when the highest victim priorities are equal',
    [
      holder('a-0', 'a', '2', 10),
      holder('a-1', 'a', '1', 5),
      holder('a-2', 'a', '1', 4),
      holder('b-0', 'b', '2', 10),
      holder('b-1', 'b', '1', 5),
      holder('b-2', 'b', '1', 3),
    ],
    ['b-1', 'b-2'],
  ],
  [
    'does not prefer a node with more victims just because one of them has a negative priority',
    [
      holder('a-0', 'a', '2', 10),
      holder('a-1', 'a', '1', 5),
      holder('a-2', 'a', '1', -9),
      holder('alone', 'b', '4', 5),
    ],
    ['alone'],
  ],
];

for (const [rule, holders, victims] of orders) {
  t.test(`preemption ${rule}`, async (t) => {
    const { client, run } = await cluster(t);
    await client.resource(podDisruptionBudgets).create({
      apiVersion: 'policy/v1',
      kind: 'PodDisruptionBudget',
      metadata: named('guarded'),
      spec: { minAvailable: 1, selector: { matchLabels: { name: 'guarded' } } },
    });
    for (const name of new Set(holders.map(({ spec }) => spec.nodeName ?? '')))
      await client.resource(nodes).create(node(name));
    for (const one of holders) await client.resource(pods).create(one);
    await client.resource(pods).create(pod('urgent', { cpu: '2', priority: 10 }));
    await run(500);
    t.same(await endingPods(client), victims);
  });
}

t.test(
  "a preempting pod that is retried while its victim's eviction is in flight does not preempt a second pod",
  async (t) => {
    const { client, run, hold, preempt, nominated, ending } = await twoFullNodes(t);
    const release = hold(({ verb, ref }) => verb === 'delete' && ref.name === 'on-a');
    await preempt();
    await client.resource(pods).create(pod('on-c', { nodeName: 'c', cpu: '3' }));
    await client.resource(nodes).create(node('c'));
    await client.resource(pods).patch(named('urgent'), merge({ metadata: { labels: { try: 'again' } } }));
    await run(200);
    release();
    await run(200);
    t.same([await nominated(), await ending()], ['a', ['on-a']]);
  },
);

t.test('a preempting pod does not preempt again while the cache still shows a victim that is gone', async (t) => {
  const { client, run, hold, preempt, nominated, ending } = await twoFullNodes(t);
  const release = hold(({ verb, ref }) => verb === 'delete' && ref.name === 'on-a');
  await preempt();
  release(notFound(pods, 'on-a'));
  await client.resource(pods).create(pod('on-c', { nodeName: 'c', cpu: '3' }));
  await client.resource(nodes).create(node('c'));
  await client.resource(pods).patch(named('urgent'), merge({ metadata: { labels: { try: 'again' } } }));
  await run(2000);
  t.same([await nominated(), await ending()], ['a', []]);
});

t.test('a preempting pod retries preemption after its backoff if evicting the victim failed', async (t) => {
  const { run, hold, preempt, ending } = await twoFullNodes(t);
  const release = hold(({ verb }) => verb === 'delete');
  await preempt();
  release(new Error('the store is busy'));
  await run(1000);
  t.same(await ending(), ['on-a']);
});

for (const fate of ['deleted', 'cordoned']) {
  t.test(`a preempting pod whose nominated node is ${fate} preempts on another node`, async (t) => {
    const { client, run, preempt, nominated } = await twoFullNodes(t);
    await preempt();
    t.equal(await nominated(), 'a');
    if (fate === 'deleted') await client.resource(nodes).delete({ name: 'a' });
    else await client.resource(nodes).patch({ name: 'a' }, merge({ spec: { unschedulable: true } }));
    await run(1000);
    t.equal(await nominated(), 'b');
  });
}

for (const isStuck of [false, true]) {
  const beside = isStuck ? ', even if a pod there is stuck terminating' : '';
  t.test(
    `a preempting pod is nominated to a different node when another pod fills the originally nominated node${beside}`,
    async (t) => {
      const { client, run, preempt, nominated } = await twoFullNodes(t);
      await client.resource(pods).create(pod('bystander', { nodeName: 'a' }));
      if (isStuck) await client.resource(pods).delete(named('bystander'));
      await preempt();
      t.equal(await nominated(), 'a');
      await client.resource(pods).create(pod('thief', { nodeName: 'a', cpu: '3', priority: 20 }));
      await client.resource(pods).delete(named('on-a'), { gracePeriodSeconds: 0 });
      await run(1000);
      t.equal(await nominated(), 'b');
    },
  );
}

t.test('pods that are alike search for victims again only on the nodes that have changed', async (t) => {
  const holders = ['a', 'b', 'c'].map((name, i) => holder(`on-${name}`, name, '4', i));
  const objects = [node('a'), node('b'), node('c'), ...holders];
  const [table, profile] = [buildNodeTable(buildSnapshot(objects)), standardProfile(objects)];
  const cycles = cyclesOver(table, { profile, randomness: seededRandomness(1) });
  const { plugin } = profile.plugins.find((one) => one.plugin.postFilter);
  let searched = new Set<string>();
  const choose = (name: string, priority: number) => {
    const urgent = pod(name, { cpu: '2', priority });
    const result = cycles.run(urgent);
    if (result.outcome === 'fits') return result.node;
    const input = cycles.unschedulable(urgent, result.diagnosis);
    searched = new Set();
    const check = (row: number) => (searched.add(table.nameOf(row)), input.check(row));
    return [plugin.postFilter({ ...input, check }).node, [...searched].sort()] as unknown;
  };
  t.same(choose('first', 10), ['a', ['a', 'b', 'c']]);
  t.same(choose('second', 10), ['a', []]);
  table.putPod('default/on-a', holder('on-a', 'a', '4', 5), 'a');
  t.same(choose('third', 10), ['b', ['a']]);
  t.same(choose('less-urgent', 1), [undefined, []]);
});

t.test('a PodDisruptionBudget that appears between two preemptions protects its pod from the second', async (t) => {
  const { client, run } = await cluster(t);
  const holders = ['a', 'b', 'c'].map((name, i) => holder(`on-${name}`, name, '4', i));
  await create(client, node('a'), node('b'), node('c'), holders, pod('first', { cpu: '4', priority: 10 }));
  await run(500);
  const [metadata, spec] = [named('guard'), { minAvailable: 1, selector: { matchLabels: { name: 'on-b' } } }];
  await create(client, { apiVersion: 'policy/v1', kind: 'PodDisruptionBudget', metadata, spec });
  await run(100);
  await create(client, pod('second', { cpu: '4', priority: 10 }));
  await run(500);
  t.same(await endingPods(client), ['on-a', 'on-c']);
});
