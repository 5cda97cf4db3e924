/** Tests that the pods of a gang are bound together or not at all, also when bindings fail or the leader changes. */
import { ApiError, type Pod, events, podGroups, pods } from '@flotilla/api';
import {
  buildNodeTable,
  collectNominations,
  defaultConfiguration,
  buildSnapshot,
  explainGroup,
  explainPod,
  readSnapshot,
} from '@flotilla/scheduler';
import t, { type Test } from 'tap';
import { cluster } from './support/cluster.ts';
import {
  claim,
  claiming,
  create,
  deallocate,
  devicesOf,
  gang,
  gpuClass,
  gpus,
  inGroup,
  slice,
  withGpus,
} from './support/devices.ts';
import { standardProfile } from './support/cycles.ts';
import { node, pod } from './support/objects.ts';

const namespace = 'default';
const range = (count: number) => Array.from({ length: count }, (_, i) => i);
const members = (group: string, count: number, draft = {}) =>
  range(count).map((i) => pod(`${group}-${i}`, { cpu: '4', ...inGroup(group), ...draft }));
const gpuMembers = (group: string, count: number, each: number, draft = {}) =>
  range(count).map((i) => withGpus(`${group}-${i}`, each, { ...inGroup(group), ...draft }));
const isBinding = ({ ref }: { ref: { subresource?: string } }) => ref.subresource === 'binding';

async function gangCluster(t: Test) {
  const fixture = await cluster(t);
  const { client } = fixture;
  const list = async (prefix: string) =>
    (await client.resource(pods).list()).items.filter(({ metadata }) => metadata.name.startsWith(prefix));
  return {
    ...fixture,
    /** Returns the nodes of the pods whose names begin with `prefix`, unless they are terminating. */
    nodesOf: async (prefix: string) =>
      (await list(prefix))
        .flatMap(({ metadata, spec }) => (metadata.deletionTimestamp ? [] : (spec.nodeName ?? [])))
        .sort(),
    conditionsOf: async (name: string) =>
      (await client.resource(podGroups).get({ namespace, name })).status?.conditions ?? [],
    remove: (name: string) => client.resource(pods).delete({ namespace, name }, { gracePeriodSeconds: 0 }),
    terminating: async () =>
      (await list('')).filter(({ metadata }) => metadata.deletionTimestamp).map(({ metadata }) => metadata.name),
  };
}

t.test('a gang waits for its PodGroup, for its last pod and for room for all', async (t) => {
  const { client, run, place, nodesOf, conditionsOf } = await gangCluster(t);
  const [last, ...others] = members('g', 3);
  await create(client, node('a'), node('b'), others);
  for (const next of [gang('g', 3), last]) {
    await run(500);
    t.same(await nodesOf('g'), []);
    await create(client, next);
  }
  await run(500);
  t.same(await nodesOf('g'), []);
  t.match(
    await place('g-1'),
    'PodGroup default/g needs 3 pods, and 2 fit. For the next one, 0/2 nodes are available: 2 Insufficient cpu.',
  );
  t.match(await conditionsOf('g'), [
    { type: 'PodGroupInitiallyScheduled', status: 'False', message: /it is short by 4 cpu/ },
  ]);
  await create(client, node('c'));
  await run(500);
  t.same(await nodesOf('g'), ['a', 'b', 'c']);
  t.same(
    (await conditionsOf('g')).map(({ type, status }) => `${type} ${status}`),
    ['PodGroupInitiallyScheduled True'],
  );
});

t.test('pods beyond minCount are scheduled as room appears', async (t) => {
  const { client, run, nodesOf } = await gangCluster(t);
  await create(client, node('a'), node('b'), members('g', 3), gang('g', 2));
  await run(500);
  t.same(await nodesOf('g'), ['a', 'b']);
  await create(client, node('c'));
  await run(500);
  t.same(await nodesOf('g'), ['a', 'b', 'c']);
});

t.test('of two gangs whose pods arrive in turns, one gets the cluster and the other holds nothing', async (t) => {
  const { client, run, nodesOf } = await gangCluster(t);
  const [first, second] = [gpuMembers('g', 3, 2), gpuMembers('h', 3, 2)];
  await create(
    client,
    gpuClass(),
    ['a', 'b', 'c', 'd'].map((name) => [node(name), slice(name, gpus(2))]),
    gang('g', 3),
    gang('h', 3),
  );
  for (const i of range(3)) {
    await create(client, first[i], second[i]);
    await run(200);
  }
  await create(client, withGpus('small', 2));
  await run(1000);
  t.same([(await nodesOf('g')).length, (await nodesOf('h')).length, (await nodesOf('small')).length], [3, 0, 1]);
});

t.test('a topology constraint keeps a gang, and its later pods, in one rack', async (t) => {
  const { client, run, place, nodesOf } = await gangCluster(t);
  const rack = (name: string, count: number) =>
    range(count).map((i) => node(`${name}${i}`, { labels: { rack: name } }));
  const inRack = { schedulingConstraints: { topology: [{ key: 'rack' }] } };
  await create(client, rack('x', 2), rack('y', 3), rack('z', 1), node('unlabeled'));
  await run(100);
  await create(client, gang('g', 3, inRack), members('g', 4), gang('h', 3, inRack), members('h', 3));
  await run(1000);
  t.same([await nodesOf('g'), await nodesOf('h')], [['y0', 'y1', 'y2'], []]);
  t.match(await place('h-0'), 'needs 3 pods on the nodes with one value of rack, and 2 fit in x.');
});

t.test("a pod whose priority is not its group's is not scheduled", async (t) => {
  const { client, run, place } = await gangCluster(t);
  await create(client, node('a'), gang('g', 1), members('g', 1, { priority: 5 }));
  await run(500);
  t.match(await place('g-0'), /same priority as the pod group's priority, got 5 and 0/);
});

/** Starts a gang of three with one GPU each, and stops the leader when only g-0 is bound and only its claim is written. */
async function interrupted(t: Test) {
  const fixture = await gangCluster(t);
  const { client, run, hold, stop, conditionsOf } = fixture;
  await create(
    client,
    gpuClass(),
    ['a', 'b', 'c'].map((name) => [node(name), slice(name, gpus(1))]),
  );
  const release = hold((call) => isBinding(call) && call.ref.name !== 'g-0');
  await create(client, gang('g', 3), gpuMembers('g', 3, 1, { cpu: '4' }));
  await run(500);
  const stopping = stop();
  release(new Error('the leader has died'));
  await stopping;
  const decision: string = (await conditionsOf('g'))[0]?.message ?? '';
  const decided = new Map(
    decision
      .split('\n')
      .map((line) => line.split(' '))
      .map(([uid, name]) => [uid, name]),
  );
  for (const name of ['g-1', 'g-2']) await deallocate(client, name);
  t.equal((await fixture.nodesOf('g')).length, 1);
  return { ...fixture, decided };
}

t.test('a new leader finishes a gang on its recorded nodes before it places an urgent pod', async (t) => {
  const { client, run, start, pod: get, nodesOf, conditionsOf, decided } = await interrupted(t);
  await create(client, withGpus('urgent', 1, { priority: 100 }));
  await start(defaultConfiguration);
  await run(3000);
  for (const name of ['g-0', 'g-1', 'g-2']) {
    const { metadata, spec } = await get(name);
    t.same([spec.nodeName, await devicesOf(client, name)], [decided.get(metadata.uid), [`${spec.nodeName}/gpu-0`]]);
  }
  t.same(await nodesOf('urgent'), []);
  t.same(
    (await conditionsOf('g')).map(({ reason }) => reason),
    ['Scheduled'],
  );
});

t.test('a new leader that cannot finish a gang deletes its bound pods, and says so', async (t) => {
  const { client, run, start, remove, nodesOf, conditionsOf } = await interrupted(t);
  await remove('g-2');
  await start(defaultConfiguration);
  await run(6000);
  t.same([await nodesOf('g'), await devicesOf(client, 'g-1')], [[], []]);
  t.same(
    (await conditionsOf('g')).map(({ reason }) => reason),
    ['Unschedulable'],
  );
  const reported = (await client.resource(events).list()).items.filter(({ reason }) => reason === 'GangIncomplete');
  t.match(reported, [
    { involvedObject: { name: 'g-0' }, message: /could not be bound as a whole.*The pod was deleted/ },
  ]);
});

t.test('a gang is completed after a binding has failed once', async (t) => {
  const { client, run, hold, nodesOf } = await gangCluster(t);
  const release = hold((call) => isBinding(call) && call.ref.name === 'g-1');
  await create(client, node('a'), node('b'), gang('g', 2), members('g', 2));
  await run(500);
  release(new Error('connection reset'));
  await run(1000);
  t.same(await nodesOf('g'), ['a', 'b']);
});

t.test('no pod is bound, and no device is kept, if one claim of the gang is refused', async (t) => {
  const { client, run, hold, nodesOf } = await gangCluster(t);
  const release = hold(
    ({ ref }) => ref.resource === 'resourceclaims' && ref.subresource === 'status' && ref.name === 'g-1',
  );
  await create(client, gpuClass(), node('a'), slice('a', gpus(2)), gang('g', 2), gpuMembers('g', 2, 1));
  await run(500);
  t.same([await nodesOf('g'), await devicesOf(client, 'g-0')], [[], ['a/gpu-0']]);
  release(new ApiError({ code: 403, reason: 'Forbidden', message: 'denied' }));
  await run(300);
  t.same([await nodesOf('g'), await devicesOf(client, 'g-0')], [[], []]);
});

t.test('a gang evicts only as many pods as it needs, and nobody if it would still not fit', async (t) => {
  const { client, run, remove, nodesOf, terminating } = await gangCluster(t);
  const running = (name: string, nodeName: string, priority: number) => pod(name, { cpu: '4', nodeName, priority });
  await create(
    client,
    ['a', 'b', 'c', 'd'].map((name) => node(name)),
    running('low', 'a', 1),
    running('middle', 'b', 5),
    running('high', 'c', 20),
  );
  await create(client, gang('large', 4, { priority: 10 }), members('large', 4, { priority: 10 }));
  await run(1000);
  t.same(await terminating(), []);
  await create(client, gang('g', 2, { priority: 10 }), members('g', 2, { priority: 10 }));
  await run(1000);
  t.same([await terminating(), await nodesOf('g')], [['low'], []]);
  await remove('low');
  await run(1000);
  t.same([await terminating(), await nodesOf('g')], [[], ['a', 'd']]);
});

for (const [mode, victims] of [
  ['all', 2],
  ['single', 1],
]) {
  for (const preemptor of ['pod', 'gang']) {
    t.test(`a ${preemptor} evicts ${victims} of a group whose disruptionMode is ${mode}`, async (t) => {
      const { client, run, terminating } = await gangCluster(t);
      await create(client, node('a'), node('b'), gang('g', 2, { disruptionMode: { [mode]: {} } }), members('g', 2));
      await run(500);
      const urgent = { cpu: '4', priority: 10 };
      await create(
        client,
        preemptor === 'pod' ? pod('p', urgent) : [gang('p', 1, { priority: 10 }), members('p', 1, urgent)],
      );
      await run(1000);
      t.equal((await terminating()).length, victims);
    });
  }
}

t.test('a new leader finishes the eviction of a group that is disrupted as a whole', async (t) => {
  const { client, run, hold, stop, start, remove, terminating } = await gangCluster(t);
  await create(client, node('a'), node('b'), gang('g', 2, { disruptionMode: { all: {} } }), members('g', 2));
  await run(500);
  const release = hold(({ verb, ref }) => verb === 'delete' && ref.name === 'g-1');
  await create(client, pod('p', { cpu: '4', priority: 10 }));
  await run(500);
  const stopping = stop();
  release(new Error('the leader has died'));
  await stopping;
  await remove('g-0');
  await start(defaultConfiguration);
  await run(3000);
  t.same(await terminating(), ['g-1']);
});

for (const preemptionPolicy of ['PreemptLowerPriority', 'Never']) {
  t.test(`small pods do not take the devices that become free for a gang (${preemptionPolicy})`, async (t) => {
    const { client, run, remove, nodesOf, terminating } = await gangCluster(t);
    await create(
      client,
      gpuClass(),
      node('a'),
      slice('a', gpus(5)),
      range(5).map((i) => withGpus(`old-${i}`, 1)),
    );
    await run(500);
    await create(client, gang('g', 2, { priority: 10 }), gpuMembers('g', 2, 2, { priority: 10, preemptionPolicy }));
    await run(500);
    t.equal((await terminating()).length, preemptionPolicy === 'Never' ? 0 : 4);
    const ending = preemptionPolicy === 'Never' ? range(5).map((i) => `old-${i}`) : await terminating();
    for (const name of ending) {
      await create(client, withGpus(`new-${name}`, 1));
      await remove(name);
      await run(300);
      await deallocate(client, name);
      await run(300);
    }
    t.same([await nodesOf('g'), await terminating()], [['a', 'a'], []]);
  });
}

t.test('pods that share a claim go to a node with room for all, although another node scores higher', async (t) => {
  const { client, run, nodesOf } = await gangCluster(t);
  await create(client, gpuClass(), claim('shared'), node('small', { cpu: '16' }), node('large', { cpu: '64' }));
  await create(client, slice('small', gpus(1)), slice('large', gpus(1)), pod('fill', { cpu: '46', nodeName: 'large' }));
  await create(
    client,
    gang('g', 3),
    range(3).map((i) => claiming(`g-${i}`, { cpu: '6', ...inGroup('g') }, 'shared')),
  );
  await run(500);
  t.same(await nodesOf('g'), ['large', 'large', 'large']);
});

t.test('the advice for a gang names a node of the domain in which most of it fits', async (t) => {
  const { client, run, conditionsOf } = await gangCluster(t);
  await create(client, gpuClass(), node('a', { labels: { rack: '0' } }), node('b', { labels: { rack: '1' } }));
  const inOneRack = { schedulingConstraints: { topology: [{ key: 'rack' }] } };
  await create(client, slice('a', gpus(1)), slice('b', gpus(2)), gang('g', 2, inOneRack), gpuMembers('g', 2, 2));
  await run(500);
  t.match(await conditionsOf('g'), [{ message: /1 fits in 1\..* Node b comes closest/ }]);
});

t.test(
  'a gang of one that never preempts is nominated, explanations respect that, and a binding ends it',
  async (t) => {
    const { client, run, remove } = await gangCluster(t);
    const read = (name: string) => client.resource(pods).get({ namespace, name });
    await create(client, gpuClass(), node('a'), slice('a', gpus(2)), withGpus('old', 1));
    await run(500);
    await create(
      client,
      gang('g', 1, { priority: 10 }),
      gpuMembers('g', 1, 2, { priority: 10, preemptionPolicy: 'Never' }),
    );
    await run(500);
    await create(client, withGpus('late', 1));
    await run(500);
    t.equal((await read('g-0')).status?.nominatedNodeName, 'a');
    const snapshot = await readSnapshot(client, new AbortController().signal);
    const profile = standardProfile([]);
    t.match(explainPod(await read('late'), buildNodeTable(snapshot), profile, collectNominations(snapshot)), [
      { outcome: 'rejects' },
    ]);
    await remove('old');
    await deallocate(client, 'old');
    await run(2000);
    const { spec, status } = await read('g-0');
    t.strictSame([spec.nodeName, status?.nominatedNodeName], ['a', undefined]);
  },
);

/** Runs a Job's gang of four on four nodes, until `succeeded` of its pods have succeeded and the others have failed. */
async function endedJob(t: Test, succeeded: number) {
  const fixture = await gangCluster(t);
  const { client, run } = fixture;
  const ofJob = (job: string, name: string) => {
    const { metadata, ...member } = pod(name, { cpu: '4', ...inGroup('g') });
    const ownerReferences = [{ apiVersion: 'batch/v1', kind: 'Job', name: job, uid: job, controller: true }];
    return { ...member, metadata: { ...metadata, ownerReferences } };
  };
  await create(
    client,
    gang('g', 4),
    range(4).map((i) => [node(`n${i}`), ofJob('job', `old-${i}`)]),
  );
  await run(500);
  for (const i of range(4)) {
    const ended = await fixture.pod(`old-${i}`);
    await client.resource(pods).updateStatus({ ...ended, status: { phase: i < succeeded ? 'Succeeded' : 'Failed' } });
  }
  return { ...fixture, ofJob };
}

t.test("a Job's replacement pods are bound together once its other pods have succeeded", async (t) => {
  const { client, run, stop, start, nodesOf, ofJob } = await endedJob(t, 2);
  await create(client, ofJob('job', 'new-0'));
  await run(5000);
  t.same(await nodesOf('new'), []);
  await stop();
  await create(client, ofJob('job', 'new-1'));
  const snapshot = await readSnapshot(client);
  t.match(explainGroup(ofJob('job', 'new-1'), snapshot, standardProfile([])), 'needs 2 more pods, and 2 fit now.');
  await start(defaultConfiguration);
  await run(5000);
  t.equal((await nodesOf('new')).length, 2);
});

t.test(
  "a Job's replacement pods are bound although its succeeded pods were deleted under another leader",
  async (t) => {
    const { client, run, stop, start, remove, nodesOf, conditionsOf, ofJob } = await endedJob(t, 2);
    await Promise.all(['old-0', 'old-1'].map(remove));
    await run(500);
    await stop();
    await start(defaultConfiguration);
    await create(client, ofJob('job', 'new-0'), ofJob('job', 'new-1'));
    await run(5000);
    t.equal((await nodesOf('new')).length, 2);
    t.same((await conditionsOf('g')).map(({ type }) => type).sort(), [
      'PodGroupInitiallyScheduled',
      'SucceededPodsDeleted',
    ]);
  },
);

t.test("a Job's replacement pods are completed after one of their bindings has failed", async (t) => {
  const { client, run, hold, nodesOf, ofJob } = await endedJob(t, 2);
  const release = hold((call) => isBinding(call) && call.ref.name === 'new-1');
  await create(client, ofJob('job', 'new-0'), ofJob('job', 'new-1'));
  await run(3000);
  release(new Error('connection reset'));
  await run(3000);
  t.equal((await nodesOf('new')).length, 2);
});

t.test("a Job's next round of pods is a gang again, although the first round has succeeded", async (t) => {
  const { client, run, place, nodesOf, ofJob } = await endedJob(t, 4);
  await create(client, pod('other', { cpu: '4', nodeName: 'n0' }));
  for (const i of range(4)) {
    await create(client, ofJob('job', `new-${i}`));
    await run(200);
  }
  await run(5000);
  t.same(await nodesOf('new'), []);
  t.match(await place('new-0'), 'needs 4 pods, and 3 fit.');
});

t.test('the succeeded pods of an earlier Job do not count for the next Job in the same PodGroup', async (t) => {
  const { client, run, nodesOf, ofJob } = await endedJob(t, 4);
  await create(client, ofJob('next', 'new-0'));
  await run(5000);
  t.same(await nodesOf('new'), []);
});

t.test('pods that share a claim find the only node with devices for all, behind many roomier nodes', async (t) => {
  const { client, run, nodesOf } = await gangCluster(t);
  const resourceClaims = (own: string) => ['shared', own].map((name) => ({ name, resourceClaimName: name }));
  await create(client, gpuClass(), claim('shared'));
  await create(
    client,
    range(40).map((i) => [node(`n${i}`, { cpu: '64' }), slice(`n${i}`, gpus(3))]),
  );
  await create(client, node('only'), slice('only', gpus(4)), gang('g', 3));
  await create(
    client,
    range(3).map((i) => [
      claim(`own-${i}`),
      pod(`g-${i}`, { cpu: '1', ...inGroup('g'), resourceClaims: resourceClaims(`own-${i}`) }),
    ]),
  );
  await run(500);
  t.same(await nodesOf('g'), ['only', 'only', 'only']);
});

t.test('pods with an affinity find the only zone with room for all, and try each other zone once', async (t) => {
  const inZone = (zone: string, count: number, cpu: string) =>
    range(count).map((i) => node(`${zone}-${i}`, { cpu, labels: { zone } }));
  const term = { topologyKey: 'zone', labelSelector: { matchLabels: { app: 'g' } } };
  const affinity = { podAffinity: { requiredDuringSchedulingIgnoredDuringExecution: [term] } };
  const group = gang('g', 41);
  const all = members('g', 41, { labels: { app: 'g' }, affinity });
  const objects = [group, ...inZone('x', 20, '11'), ...inZone('y', 20, '11'), ...inZone('z', 41, '4'), ...all];
  const profile = standardProfile(objects);
  let starts = 0;
  const counter = {
    name: 'Counter',
    reserve: (placement: { pod: Pod }) => void (starts += Number(placement.pod === all[0])),
  };
  const counting = { ...profile, plugins: [...profile.plugins, { plugin: counter, weight: 1 }] };
  t.match(explainGroup(all[0], buildSnapshot(objects), counting), '41 fit now.');
  t.equal(starts, 1 + 3 * 2, 'after the first attempt, each zone costs one measurement and one attempt');
});

/** Starts a long search for a gang of two that must share a node. Each node n0 to n29 has room for one of its pods. */
async function longSearch(t: Test, tie: 'claim' | 'topology', ...more: unknown[]) {
  const fixture = await gangCluster(t);
  const { client, run, slowDown, stop, start } = fixture;
  await stop();
  const shared = tie === 'claim' ? ['shared'] : [];
  const resourceClaims = (own: string) => [...shared, own].map((name) => ({ name, resourceClaimName: name }));
  const topology = tie === 'topology' && { schedulingConstraints: { topology: [{ key: 'kubernetes.io/hostname' }] } };
  const withDevices = (name: string, cpu: string, count: number) => [
    node(name, { cpu, labels: { 'kubernetes.io/hostname': name } }),
    slice(name, gpus(count + shared.length)),
  ];
  await create(client, gpuClass(), claim('shared'), gang('g', 2, { priority: 10, ...topology }));
  for (const i of range(30)) await create(client, withDevices(`n${i}`, '64', 1));
  await create(client, more);
  for (const name of ['g-0', 'g-1']) {
    const draft = { cpu: '1', priority: 10, ...inGroup('g'), resourceClaims: resourceClaims(name) };
    await create(client, claim(name), pod(name, draft));
  }
  await create(client, pod('small'));
  await start(defaultConfiguration);
  slowDown(5);
  for (let i = 0; i < 100 && (await fixture.nodesOf('small')).length === 0; i++) await run(100);
  return { ...fixture, addRoom: (name: string) => create(client, slice(name, gpus(1), { pool }, 'more')) };
}

const pool = { name: 'more', generation: 1, resourceSliceCount: 1 };

for (const tie of ['claim', 'topology'] as const) {
  t.test(`a long search for a gang's ${tie} lets other pods pass, and notices room behind it`, async (t) => {
    const { run, nodesOf, place, addRoom } = await longSearch(t, tie);
    t.same([(await nodesOf('small')).length, await place('g-0')], [1, '']);
    await run(300);
    await addRoom('n1');
    await run(20_000);
    t.same(await nodesOf('g'), ['n1', 'n1']);
  });
}

t.test('a gang preempts only if its long search ends without a place', async (t) => {
  const roomy = (name: string) => [node(name), slice(name, gpus(3))];
  const taken = [roomy('taken'), pod('victim', { cpu: '4', nodeName: 'taken' })];
  for (const [more, expected] of [
    [taken, [[], ['victim']]],
    [
      [taken, roomy('free')],
      [['free', 'free'], []],
    ],
  ]) {
    const { run, nodesOf, terminating } = await longSearch(t, 'claim', more);
    await run(5000);
    t.same([await nodesOf('g'), await terminating()], expected);
  }
});
