/**
 * Tests how the scheduler writes the status of unschedulable pods when rejections occur faster than the API server
 * accepts the writes.
 */
import { setImmediate as turn } from 'node:timers/promises';
import { nodes, pods } from '@flotilla/api';
import { silentLogger, systemClock } from '@flotilla/base';
import t, { type Test } from 'tap';
import { type PodReportsOptions, createPodReports } from '../dist/pod-reports.js';
import { cluster } from './support/cluster.ts';
import { create } from './support/devices.ts';
import { node, pod } from './support/objects.ts';

/**
 * Starts a cluster with one small node and `count` different pods that do not fit on it, and blocks all pod patches until
 * `release` is called. `addClosedNode` adds a tainted node, which makes the scheduler retry and reject every pod again.
 */
async function crowded(t: Test, count: number) {
  const fixture = await cluster(t);
  const { client, run, hold } = fixture;
  const patched: (string | undefined)[] = [];
  await client.resource(nodes).create(node('small', { cpu: '1' }));
  const release = hold(({ verb, ref }) => verb === 'patch' && ref.resource === 'pods' && patched.push(ref.name) > 0);
  for (let i = 0; i < count; i++)
    await client.resource(pods).create(pod(`p${i}`, { cpu: '2', labels: { number: `${i}` } }));
  await run(500);
  const addClosedNode = async (name: string): Promise<void> => {
    await client.resource(nodes).create(node(name, { taints: [{ key: 'closed', effect: 'NoSchedule' }] }));
    await run(200);
  };
  return { ...fixture, patched, release, addClosedNode };
}

t.test(
  'when a pod fails scheduling several times while its status is being written, the scheduler then writes only the newest failure',
  async (t) => {
    const { run, place, release, addClosedNode, hold } = await crowded(t, 1);
    for (const name of ['a', 'b', 'c']) await addClosedNode(name);
    release();
    let further = 0;
    hold(({ verb, ref }) => verb === 'patch' && ref.resource === 'pods' && further++ < 0);
    await run(200);
    t.match(await place('p0'), /^0\/4 nodes are available/);
    t.equal(further, 1);
  },
);

t.test(
  'the scheduler runs at most 16 status writes for unschedulable pods at a time, and eventually updates every pod',
  async (t) => {
    const { client, run, patched, release, addClosedNode } = await crowded(t, 40);
    await addClosedNode('a');
    t.equal(patched.length, 16);
    release();
    await run(200);
    const { items } = await client.resource(pods).list();
    t.equal(items.filter(({ status }) => status?.conditions?.[0]?.message?.startsWith('0/2 nodes')).length, 40);
  },
);

t.test(
  "when the scheduler binds a pod, it discards the pod's queued Unschedulable status update instead of waiting for that write",
  async (t) => {
    const { client, run, release } = await crowded(t, 40);
    const scheduled = async (): Promise<number> =>
      (await client.resource(pods).list()).items.filter(({ status }) => status?.conditions?.[0]?.status === 'True')
        .length;
    await client.resource(nodes).create(node('large', { cpu: '80' }));
    await run(500);
    t.equal(await scheduled(), 40 - 16);
    release();
    await run(200);
    t.equal(await scheduled(), 40);
  },
);

t.test(
  "when a pod's queued Unschedulable status update is replaced by a newer one, the scheduler still writes the nominatedNodeName",
  async (t) => {
    const { client, run, release, hold, pod: get } = await crowded(t, 0);
    release();
    const releaseOthers = hold(({ verb, ref }) => verb === 'patch' && ref.name?.startsWith('other') === true);
    for (let i = 0; i < 16; i++) await client.resource(pods).create(pod(`other${i}`, { cpu: '9' }));
    await client.resource(pods).create(pod('victim', { cpu: '1', nodeName: 'small' }));
    await run(200);
    await client.resource(pods).create(pod('urgent', { cpu: '1', priority: 10 }));
    await run(200);
    await client.resource(nodes).create(node('closed', { unschedulable: true }));
    await run(200);
    releaseOthers();
    await run(200);
    t.match((await get('urgent')).status, { nominatedNodeName: 'small', conditions: [{ message: /^0\/2 nodes/ }] });
  },
);

t.test('replicas get new room at once, and the new reason for waiting when their backoff expires', async (t) => {
  const { client, run, release, place } = await crowded(t, 0);
  const names = ['r0', 'r1', 'r2', 'r3', 'r4'];
  release();
  for (const one of [
    ...names.map((name) => pod(name, { cpu: '2' })),
    ...['a', 'b', 'c'].map((name) => node(name, { cpu: '2' })),
  ]) {
    await create(client, one);
    await run(100);
  }
  t.match(await Promise.all(names.map(place)), ['a', 'b', 'c', /^0\/4 nodes/, /^0\/1 nodes/]);
  await run(1000);
  t.match(await place('r4'), /^0\/4 nodes/);
});

/** Creates a `PodReports` whose status writes stay pending until the test calls the pod's function in `ends`. */
function heldReports() {
  const ends = new Map<string, () => void>();
  const patched: string[] = [];
  const patch = async ({ name }: { readonly name: string }): Promise<unknown> => {
    patched.push(name);
    await new Promise<void>((resolve) => ends.set(name, resolve));
    return pod(name);
  };
  const reports = createPodReports({
    client: { resource: () => ({ patch }) },
    podCache: { get: (key: string) => pod(key.replace('default/', '')) },
    recorder: { record: () => undefined },
    clock: systemClock,
    logger: silentLogger,
    signal: new AbortController().signal,
  } as unknown as PodReportsOptions);
  const reject = (name: string, status = {}): void =>
    void reports.unschedulable(
      { ...pod(name), status },
      { message: 'no room', hint: undefined, promisedNode: undefined },
    );
  return { patched, reject, ends };
}

async function afterMicrotasks(count: number, act: () => void): Promise<void> {
  for (let i = 0; i < count; i++) await Promise.resolve();
  act();
}

t.test(
  "the scheduler never loses a pod's Unschedulable status update that is queued behind an in-flight update of that pod",
  async (t) => {
    for (let endsAt = 0; endsAt < 4; endsAt++) {
      for (let comesAt = 0; comesAt < 10; comesAt++) {
        const { patched, reject, ends } = heldReports();
        for (let i = 0; i < 16; i++) reject(`p${i}`);
        reject('p0');
        for (let i = 1; i < 19; i++) reject(`q${i}`);
        // Finish every write except that of `p0`. Each write loop then skips the second report for `p0`, because the
        // first is still in flight.
        for (let i = 1; i < 16; i++) ends.get(`p${i}`)?.();
        await turn();
        ends.get('q1')?.();
        void afterMicrotasks(endsAt, () => ends.get('p0')?.());
        void afterMicrotasks(comesAt, () => reject('late'));
        for (let round = 0; round < 5; round++) {
          await turn();
          for (const end of ends.values()) end();
        }
        t.equal(patched.filter((name) => name === 'p0').length, 2, `${endsAt}, ${comesAt}`);
      }
    }
  },
);

t.test(
  "the PodScheduled condition of an unschedulable pod records the pod's generation in observedGeneration",
  async (t) => {
    const { client, run, pod: read } = await cluster(t);
    const observed = async (): Promise<number | undefined> => {
      await run(2000);
      return (await read('p')).status?.conditions?.[0]?.observedGeneration;
    };
    await client.resource(nodes).create(node('closed', { taints: [{ key: 'closed', effect: 'NoSchedule' }] }));
    const { metadata } = await client.resource(pods).create(pod('p'));
    t.equal(await observed(), 1);
    const body = { spec: { tolerations: [{ key: 'other', operator: 'Exists' }] } };
    await client.resource(pods).patch(metadata, { type: 'application/merge-patch+json', body });
    await client.resource(nodes).create(node('closed-too', { taints: [{ key: 'closed', effect: 'NoSchedule' }] }));
    t.equal(await observed(), 2);
  },
);

t.test('with a backlog, the scheduler rewords one condition at a time, and eventually all of them', async (t) => {
  const { patched, reject, ends } = heldReports();
  for (let i = 0; i < 100; i++) reject(`p${i}`, { conditions: [{ type: 'PodScheduled', status: 'False' }] });
  for (const end of ends.values()) end();
  await turn();
  t.equal(patched.length, 16 + 1);
  for (let round = 0; round < 100; round++) {
    for (const end of ends.values()) end();
    await turn();
  }
  t.equal(patched.length, 100);
});
