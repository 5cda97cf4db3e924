/** Tests the lifecycle of ResourceClaims, and the eviction of pods whose devices are tainted. */
import {
  type Pod,
  deviceTaintRules,
  isControlledBy,
  isTerminating,
  pods,
  resourceClaims,
  type resourceV1 as v1,
  timestamp,
} from '@flotilla/api';
import t, { type Test } from 'tap';
import { type Cluster, clusterWith } from './support/cluster.ts';
import {
  allocate,
  at,
  createClaim,
  createPod,
  createTemplate,
  finishPod,
  fromTemplate,
  protection,
  putSlice,
  shared,
} from './support/devices.ts';
import { readEvents } from './support/events.ts';

const withClaims = (t: Test): Promise<Cluster> => clusterWith(t, ['resourceclaim-controller']);
const consumer = ({ metadata: { name, uid = '' } }: Pod) => ({ resource: 'pods', name, uid });

/** Advances the clock so that the controller can run, and then returns all ResourceClaims. */
async function claimsOf({ client, clock }: Cluster): Promise<readonly v1.ResourceClaim[]> {
  await clock.advance(2000);
  return (await client.resource(resourceClaims).list()).items;
}

/** Returns a summary of each ResourceClaim's state, e.g. `allocated protected for-a`. */
async function states(cluster: Cluster): Promise<readonly string[]> {
  return (await claimsOf(cluster)).map(({ metadata, status }) =>
    [
      ...(status?.allocation ? ['allocated'] : []),
      ...(metadata.finalizers?.includes(protection) ? ['protected'] : []),
      ...(status?.reservedFor ?? []).map(({ name }) => `for-${name}`),
    ].join(' '),
  );
}

t.test(
  "a pod's ResourceClaim is generated once its template exists, and is generated again if it is deleted",
  async (t) => {
    const cluster = await withClaims(t);
    const { client } = cluster;
    const pod = await createPod(client, 'web', fromTemplate);
    t.same(await claimsOf(cluster), []);
    t.same(await readEvents(cluster, 'FailedResourceClaimCreation'), [
      'Pod web: PodResourceClaim gpu: resource claim template "gpu": not found',
    ]);
    await createTemplate(client);
    for (const round of ['first', 'second']) {
      const claims = await claimsOf(cluster);
      const annotations = { 'resource.kubernetes.io/pod-claim-name': 'gpu' };
      t.match(claims, [{ metadata: { name: /^web-gpu-\w{5}$/, labels: { team: 'a' }, annotations } }], round);
      t.same(
        claims.map((claim) => isControlledBy(claim, pod)),
        [true],
      );
      const name = claims[0]?.metadata.name ?? '';
      t.same((await client.resource(pods).get(at('web'))).status?.resourceClaimStatuses, [
        { name: 'gpu', resourceClaimName: name },
      ]);
      await client.resource(resourceClaims).delete(at(name));
    }
  },
);

t.test(
  'a generated ResourceClaim name is truncated to fit, and avoids a name that another claim already has',
  async (t) => {
    const cluster = await withClaims(t);
    const { client, server } = cluster;
    await createTemplate(client);
    await createPod(client, `${'a'.repeat(50)}.${'b'.repeat(149)}`, { ...fromTemplate, name: 'g'.repeat(20) });
    const name = (await claimsOf(cluster))[0]?.metadata.name ?? '';
    t.match(name, /^a{50}-g{5}-\w{5}$/);
    server.history.holdWatches('resource.k8s.io/resourceclaims');
    await client.resource(resourceClaims).delete(at(name));
    await createClaim(client, name);
    server.history.releaseWatches();
    const own = (await claimsOf(cluster)).filter(({ metadata }) => metadata.name !== name);
    t.equal(own.length, 1);
    t.equal((await cluster.pods())[0]?.status?.resourceClaimStatuses?.[0]?.resourceClaimName, own[0]?.metadata.name);
  },
);

t.test('a generated ResourceClaim is deallocated and deleted when its pod finishes', async (t) => {
  const cluster = await withClaims(t);
  await createTemplate(cluster.client);
  await createPod(cluster.client, 'web', fromTemplate, 'n1');
  for (const claim of await claimsOf(cluster)) await allocate(cluster.client, claim);
  t.same(await states(cluster), ['allocated protected for-web']);
  await finishPod(cluster.client, 'web');
  t.same(await states(cluster), []);
});

t.test('a shared ResourceClaim stays allocated until the last pod that reserved it is gone', async (t) => {
  const cluster = await withClaims(t);
  const { client } = cluster;
  await allocate(client, await createClaim(client));
  await createPod(client, 'unbound', shared);
  t.same(await states(cluster), ['allocated protected'], 'a claim that was never reserved is left alone');
  for (const name of ['a', 'b']) await createPod(client, name, shared, 'n1');
  t.same(await states(cluster), ['allocated protected for-a for-b']);
  await finishPod(client, 'a');
  await client.resource(pods).delete(at('b'));
  t.same(await states(cluster), ['allocated protected for-b'], 'a pod may run while it is being deleted');
  await client.resource(pods).delete(at('b'), { gracePeriodSeconds: 0 });
  t.same(await states(cluster), ['']);
});

t.test(
  'the ResourceClaim controller keeps the reservations of non-pod consumers, and does not deallocate a claim without the protection finalizer',
  async (t) => {
    const cluster = await withClaims(t);
    const { client } = cluster;
    const gone = { resource: 'pods', name: 'gone', uid: '1' };
    const machine = { apiGroup: 'example.com', resource: 'machines', name: 'vm', uid: '2' };
    await allocate(client, await createClaim(client, 'a'), { reservedFor: [gone, machine] });
    await allocate(client, await createClaim(client, 'b'), { reservedFor: [gone], finalizers: [] });
    t.same(await states(cluster), ['allocated protected for-vm', 'allocated']);
  },
);

t.test(
  "a ResourceClaim stays reserved for an existing pod that the controller's cache does not show yet, until that pod is deleted",
  async (t) => {
    const cluster = await withClaims(t);
    const { client, clock, server } = cluster;
    server.history.holdWatches('/pods');
    const pod = await createPod(client, 'web', shared);
    await allocate(client, await createClaim(client), { reservedFor: [consumer(pod)] });
    t.same(await states(cluster), ['allocated protected for-web']);
    await client.resource(pods).delete(at('web'));
    await clock.advance(10_000);
    t.same(await states(cluster), ['']);
  },
);

t.test('a deleted ResourceClaim is kept while a pod reserves it, and gets a DeletionBlocked Event', async (t) => {
  const cluster = await withClaims(t);
  const { client, clock } = cluster;
  await allocate(client, await createClaim(client, 'unused'));
  await allocate(client, await createClaim(client), {
    reservedFor: [consumer(await createPod(client, 'web', shared))],
  });
  for (const name of ['shared', 'unused']) await client.resource(resourceClaims).delete(at(name));
  await clock.advance(15_000);
  t.same(await states(cluster), ['allocated protected for-web']);
  t.same(await readEvents(cluster, 'DeletionBlocked'), ['ResourceClaim shared: Still reserved for pods web']);
  await finishPod(client, 'web');
  t.same(await states(cluster), []);
});

const broken = { key: 'example.com/broken', value: 'fan', effect: 'NoExecute' };
const forSeconds = (tolerationSeconds: number): v1.DeviceToleration => ({ ...broken, tolerationSeconds });

async function withUser(t: Test, tolerations: readonly v1.DeviceToleration[] = []): Promise<Cluster> {
  const cluster = await clusterWith(t, ['device-taint-eviction-controller']);
  await allocate(cluster.client, await createClaim(cluster.client), { tolerations });
  await createPod(cluster.client, 'web', shared, 'n1');
  await createPod(cluster.client, 'unbound', shared);
  return cluster;
}

async function evictedAfter(cluster: Cluster, seconds: number): Promise<readonly string[]> {
  await cluster.clock.advance(seconds * 1000);
  return (await cluster.pods()).filter(isTerminating).map(({ metadata }) => metadata.name);
}

t.test(
  'a device taint without timeAdded gets the time of the ResourceSlice write, and an existing timeAdded is kept',
  async (t) => {
    const { client, clock } = await withClaims(t);
    const timesOf = async (taints: readonly v1.DeviceTaint[]) =>
      (await putSlice(client, taints)).spec.devices?.[0]?.taints?.map(({ timeAdded }) => timeAdded);
    const first = timestamp(clock.wallMs());
    t.same(await timesOf([broken]), [first]);
    await clock.advance(60_000);
    t.same(
      await timesOf([
        { ...broken, timeAdded: first },
        { ...broken, key: 'hot' },
      ]),
      [first, timestamp(clock.wallMs())],
    );
  },
);

t.test('a pod whose device gets a NoExecute taint gets a DisruptionTarget condition and is deleted', async (t) => {
  const cluster = await withUser(t);
  await putSlice(cluster.client, [broken]);
  t.same(await evictedAfter(cluster, 1), ['web']);
  t.equal((await cluster.pods()).length, 2, 'a pod without a node stays');
  const { status } = await cluster.client.resource(pods).get(at('web'));
  t.match(status?.conditions?.at(-1), { type: 'DisruptionTarget', reason: 'DeletionByDeviceTaintManager' });
  t.same(await readEvents(cluster, 'DeviceTaintManagerEviction'), ['Pod web: Marking for deletion']);
});

const tolerated: readonly (readonly [string, readonly v1.DeviceToleration[], number | undefined])[] = [
  ['a different taint value', [{ ...broken, value: 'memory' }], 0],
  ['a negative time limit', [forSeconds(-5)], 0],
  ['two time limits', [forSeconds(300), forSeconds(60)], 60],
  ['a time limit plus an unlimited toleration', [forSeconds(60), broken], undefined],
  ['everything', [{ operator: 'Exists' }], undefined],
  ['a time limit without an effect', [{ operator: 'Exists', tolerationSeconds: 60 }], undefined],
];
for (const [what, tolerations, seconds] of tolerated) {
  t.test(
    `with a toleration of ${what}, a pod stays on a tainted device ${seconds === undefined ? 'for ever' : `${seconds} s`}`,
    async (t) => {
      const cluster = await withUser(t, tolerations);
      await putSlice(cluster.client, [broken]);
      if (seconds !== 0) t.same(await evictedAfter(cluster, (seconds ?? 3600) - 1), []);
      t.same(await evictedAfter(cluster, 2), seconds === undefined ? [] : ['web']);
    },
  );
}

t.test(
  'a device taint does not evict a pod if the taint is not NoExecute, is on a device that the pod does not use, or is removed while still tolerated',
  async (t) => {
    const cluster = await withUser(t, [forSeconds(60)]);
    const { client } = cluster;
    await putSlice(client, [
      { ...broken, effect: 'NoSchedule' },
      { ...broken, effect: 'None' },
    ]);
    t.same(await evictedAfter(cluster, 100), []);
    await putSlice(client, [broken], { device: 'gpu-1' });
    t.same(await evictedAfter(cluster, 100), []);
    await putSlice(client, [broken]);
    t.same(await evictedAfter(cluster, 30), []);
    await putSlice(client, [], { generation: 2 });
    t.same(await evictedAfter(cluster, 100), [], 'the newer generation of the pool has no taint');
    t.same(await readEvents(cluster, 'DeviceTaintManagerEviction'), ['Pod web: Cancelling deletion']);
  },
);

function putRule({ client }: Cluster, effect: string, deviceSelector?: v1.DeviceTaintSelector): Promise<unknown> {
  const { apiVersion, kind } = deviceTaintRules;
  const body = { apiVersion, kind, metadata: { name: 'fan' }, spec: { deviceSelector, taint: { ...broken, effect } } };
  return client.resource(deviceTaintRules).patch(body.metadata, { type: 'application/apply-patch+yaml', body });
}

async function progress({ client }: Cluster): Promise<string> {
  const [condition] = (await client.resource(deviceTaintRules).get({ name: 'fan' })).status?.conditions ?? [];
  return `${condition?.status} ${condition?.reason}: ${condition?.message}`;
}

t.test('a DeviceTaintRule with the effect None evicts nothing, and says what it would evict', async (t) => {
  const cluster = await withUser(t);
  await putSlice(cluster.client, []);
  await putRule(cluster, 'None', {});
  t.same(await evictedAfter(cluster, 60), []);
  t.match(
    await progress(cluster),
    'False NoEffect: 1 published device selected. 1 allocated device selected. 1 pod would be evicted in 1 namespace if',
  );
});

t.test(
  'a DeviceTaintRule evicts only from the devices that it selects, counting from when it got NoExecute',
  async (t) => {
    const cluster = await withUser(t, [forSeconds(60)]);
    for (const selector of [undefined, { pool: 'pool', device: 'gpu-1' }]) {
      await putRule(cluster, 'NoExecute', selector);
      t.same(await evictedAfter(cluster, 100), []);
      t.equal(await progress(cluster), 'False NotStarted: ');
    }
    await putRule(cluster, 'NoSchedule', { pool: 'pool' });
    t.same(await evictedAfter(cluster, 100), []);
    await putRule(cluster, 'NoExecute', { pool: 'pool' });
    t.same(await evictedAfter(cluster, 55), []);
    t.equal(await progress(cluster), 'True PodsPendingEviction: 1 pod needs to be evicted in 1 namespace.');
    t.same(await evictedAfter(cluster, 20), ['web']);
    t.equal(await progress(cluster), 'False Completed: 1 pod evicted since starting the controller.');
  },
);
