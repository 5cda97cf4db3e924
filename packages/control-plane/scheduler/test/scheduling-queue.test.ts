/** Tests the scheduling queue: ordering, backoff, scheduling gates, and which cluster events requeue a rejected pod. */
import type { Pod } from '@flotilla/api';
import fc from 'fast-check';
import t from 'tap';
import {
  Nominations,
  NodeTable,
  type Plugin,
  type QueuedPod,
  createProfile,
  createSchedulingQueue,
} from '@flotilla/scheduler';
import { manualClock } from './support/manual-clock.ts';
import { node, pod } from './support/objects.ts';

const picky: Plugin = {
  name: 'Picky',
  events: { nodeAdded: (_pod, event) => event.node.metadata.name === 'good' },
};
const sorter: Plugin = {
  name: 'Sorter',
  queueSort: (a, b) => (b.pod.spec?.priority ?? 0) - (a.pod.spec?.priority ?? 0) || a.queuedMs - b.queuedMs,
  bind: () => Promise.resolve(),
  preEnqueue: ({ spec }) => (spec?.schedulingGates?.length ? { reasons: ['gated'], resolvable: false } : undefined),
};
const profile = createProfile('default-scheduler', [{ plugin: sorter }, { plugin: picky }]);

function fixture() {
  const clock = manualClock();
  const nominations = new Nominations();
  const queue = createSchedulingQueue({ profiles: [profile], nodes: new NodeTable(), nominations, clock });
  return { clock, queue, nominations, names: () => drain(queue) };
}

function drain(queue: ReturnType<typeof createSchedulingQueue>): string[] {
  const names: string[] = [];
  for (let next = queue.pop(); next; next = queue.pop()) names.push(next.pod.metadata.name);
  return names;
}

t.test(
  'the scheduling queue pops pods in the order of the queueSort plugin, regardless of their arrival order',
  (t) => {
    fc.assert(
      fc.property(fc.array(fc.nat(5), { maxLength: 50 }), (priorities) => {
        const { queue, clock, names } = fixture();
        priorities.forEach((priority, i) => {
          queue.put(pod(`p${i}`, { priority }));
          clock.advance(1);
        });
        const expected = priorities
          .map((priority, i) => ({ priority, i }))
          .sort((a, b) => b.priority - a.priority || a.i - b.i)
          .map(({ i }) => `p${i}`);
        return names().join() === expected.join();
      }),
    );
    t.end();
  },
);

t.test(
  'the scheduling queue requeues a rejected pod only for an event that is relevant to a plugin that rejected it',
  (t) => {
    const { queue, clock, names } = fixture();
    queue.put(pod('p'));
    const queued = queue.pop();
    if (!queued) throw new Error('the queue is empty');
    queue.rejected(queued, new Set(['Picky']));
    clock.advance(60_000);
    queue.notify({ type: 'nodeTaintsChanged', node: node('good') });
    queue.notify({ type: 'nodeAdded', node: node('bad') });
    t.same(queue.sizes, { active: 0, backoff: 0, unschedulable: 1, gated: 0 });
    queue.notify({ type: 'nodeAdded', node: node('good') });
    t.same(names(), ['p'], 'its back-off was long over');
    t.end();
  },
);

t.test('the scheduling queue requeues a pod on any event if the plugin that rejected it declares no events', (t) => {
  const { queue, names } = fixture();
  queue.rejected({ pod: pod('p'), queuedMs: 0, attempts: 1 }, new Set(['Sorter']));
  t.same(names(), []);
  queue.notify({ type: 'nodeTaintsChanged', node: node('a') });
  t.same(names(), ['p']);
  t.end();
});

t.test("the scheduling queue doubles a pod's backoff with each attempt, from 1 s up to 10 s", (t) => {
  const { queue, clock } = fixture();
  queue.put(pod('p'));
  const waits: number[] = [];
  for (let attempt = 0; attempt < 6; attempt++) {
    const queued = queue.pop();
    if (!queued) break;
    queue.retry(queued);
    let waitedMs = 0;
    for (; queue.sizes.active === 0; waitedMs += 500) clock.advance(500);
    waits.push(waitedMs);
  }
  t.same(waits, [1000, 2000, 4000, 8000, 10_000, 10_000]);
  t.end();
});

t.test('the scheduling queue retries an unschedulable pod after five minutes even without a cluster event', (t) => {
  const { queue, clock, names } = fixture();
  queue.put(pod('p'));
  const queued = queue.pop();
  if (queued) queue.rejected(queued, new Set(['Picky']));
  clock.advance(299_999);
  t.same(names(), []);
  clock.advance(1);
  t.same(names(), ['p']);
  t.end();
});

t.test(
  'the scheduling queue retries a rejected pod when its spec changes, but not when only its status changes',
  (t) => {
    const { queue, names } = fixture();
    queue.put(pod('p'));
    const queued = queue.pop();
    if (queued) queue.rejected(queued, new Set(['Picky']));
    queue.put({ ...pod('p'), status: { phase: 'Pending' } });
    t.same(names(), []);
    queue.put(pod('p', { priority: 7 }));
    t.same(names(), ['p']);
    t.end();
  },
);

t.test('the scheduling queue holds back a gated pod until its scheduling gates are removed', (t) => {
  const { queue, names } = fixture();
  queue.put(pod('p', { schedulingGates: [{ name: 'g' }] }));
  t.same(queue.sizes, { active: 0, backoff: 0, unschedulable: 0, gated: 1 });
  queue.put(pod('p'));
  t.same(names(), ['p']);
  t.end();
});

t.test('removing a pod from the scheduling queue deletes it from every sub-queue', (t) => {
  const { queue, clock, names } = fixture();
  for (const name of ['active', 'backoff', 'unschedulable']) queue.put(pod(name));
  for (const queued of [queue.pop(), queue.pop(), queue.pop()]) {
    if (queued?.pod.metadata.name === 'active') queue.put(queued.pod);
    else if (queued?.pod.metadata.name === 'backoff') queue.retry(queued);
    else if (queued) queue.rejected(queued, new Set(['Picky']));
  }
  t.same(queue.sizes, { active: 1, backoff: 1, unschedulable: 1, gated: 0 });
  for (const name of ['active', 'backoff', 'unschedulable']) queue.remove(`default/${name}`);
  clock.advance(1_000_000);
  t.same(names(), []);
  t.same(queue.sizes, { active: 0, backoff: 0, unschedulable: 0, gated: 0 });
  queue.close();
  t.end();
});

const goodNode = { type: 'nodeAdded', node: node('good') } as const;

/** Wakes the replicas r0 to r2 and the `others` during their backoff, and lets the first replica fail again. */
function afterFailedReplica(others: (replica: Pod) => readonly Pod[] = () => [], nominated: readonly string[] = []) {
  const parts = fixture();
  const { queue, nominations } = parts;
  const { spec } = pod('template');
  const replicas = ['r0', 'r1', 'r2'].map((name) => ({ ...pod(name), spec }));
  for (const [queuedMs, one] of [...replicas, ...others(replicas[0] as Pod)].entries()) {
    if (nominated.includes(one.metadata.name)) nominations.put(`default/${one.metadata.name}`, one, 'good');
    queue.rejected({ pod: one, queuedMs, attempts: 1 }, new Set(['Picky']));
  }
  queue.notify(goodNode);
  queue.rejected(queue.pop() as QueuedPod, new Set(['Picky']));
  return parts;
}

t.test('the replicas of a pod that has failed again are attempted only when that could help', (t) => {
  const after = (happen: (parts: ReturnType<typeof fixture>) => void): string[] => {
    const parts = afterFailedReplica();
    happen(parts);
    return parts.names();
  };
  t.same(
    after(({ queue }) => queue.notify({ type: 'nodeAdded', node: node('bad') })),
    [],
  );
  t.same(
    after(({ queue }) => queue.notify(goodNode)),
    ['r0', 'r1', 'r2'],
    'the oldest keeps its turn',
  );
  t.same(
    after(({ queue }) => queue.remove('default/r0')),
    ['r1', 'r2'],
  );
  t.same(
    after(({ clock }) => clock.advance(1000)),
    ['r1', 'r2'],
    'their backoff has expired',
  );
  t.end();
});

t.test('a failed pod holds back neither pods that differ from it, nor nominated replicas', (t) => {
  const others = (replica: Pod): Pod[] => [
    pod('spec', { cpu: '2' }),
    { ...replica, metadata: { ...replica.metadata, name: 'labels', labels: { a: 'b' } } },
    { ...replica, metadata: { ...replica.metadata, name: 'namespace', namespace: 'other' } },
  ];
  t.same(afterFailedReplica(others, ['r2']).names(), ['r2', 'spec', 'labels', 'namespace']);
  t.same(afterFailedReplica(undefined, ['r0']).names(), ['r1', 'r2'], 'each replica preempts for itself');
  t.end();
});

t.test('of the pods that an event wakes during their backoff, the one of the highest priority comes first', (t) => {
  const { queue, names } = fixture();
  queue.rejected({ pod: pod('low'), queuedMs: 0, attempts: 1 }, new Set(['Picky']));
  queue.rejected({ pod: pod('high', { priority: 1 }), queuedMs: 0, attempts: 4 }, new Set(['Picky']));
  queue.notify(goodNode);
  t.same(names(), ['high', 'low']);
  t.end();
});
