/** The parent's verdict on silent children, on a manual clock. The test plays the hubs. */
import { randomUUID } from 'node:crypto';
import { createMemoryServer } from '@flotilla/api-client';
import { createManualClock } from '@flotilla/base';
import { isLost, managedClusters, readyConditionOf, startParentController } from '@flotilla/multicluster';
import t, { type Test } from 'tap';
import { publishPresence } from '../../dist/hub/presence.js';
import { createRecordingLogger } from '../support/observe.ts';
import { parentKinds } from '../support/parent-kinds.ts';

const maintenance = { key: 'maintenance', effect: 'NoSchedule' };

async function startParent(t: Test) {
  const [clock, logger] = [createManualClock(), createRecordingLogger()];
  const client = createMemoryServer({ clock, customKinds: parentKinds }).client();
  const clusters = client.resource(managedClusters);
  const { apiVersion, kind } = managedClusters;
  for (const name of ['a', 'b']) {
    const spec = { clusterId: randomUUID(), taints: [maintenance] };
    await clusters.create({ apiVersion, kind, metadata: { namespace: name, name }, spec });
  }
  const start = () => startParentController({ client, identity: 'test', leaseTtlSeconds: 1_000_000, clock, logger });
  let controller = start();
  t.teardown(() => controller.close());
  const { signal } = new AbortController();

  /** Lets time pass while these hubs list these children, and returns the state of `a` and `b`. */
  async function pass(seconds: number, hubs: Readonly<Record<string, string>>): Promise<string> {
    for (let second = 0; second < seconds; second++) {
      for (const [identity, children] of Object.entries(hubs))
        await publishPresence(client, { server: identity, children: new Set(children) }, { identity, clock, signal });
      await clock.advance(1_000);
    }
    return (await clusters.list()).items.map((one) => (isLost(one) ? 'Lost' : readyConditionOf(one)?.status)).join(' ');
  }
  t.equal(await pass(4, { one: 'a', two: 'b' }), 'True True');
  return {
    pass,
    clusters,
    logger,
    async beDown(seconds: number): Promise<void> {
      await controller.close();
      await clock.advance(seconds * 1_000);
      controller = start();
    },
  };
}

t.test('a silent child is lost after the grace period, and back at once, with its other taints', async (t) => {
  const { pass, clusters } = await startParent(t);
  t.equal(await pass(13, { one: 'a', two: '' }), 'True True');
  t.equal(await pass(3, { one: 'a', two: '' }), 'True Lost');
  t.equal(await pass(2, { one: 'ab' }), 'True True');
  t.strictSame((await clusters.get({ namespace: 'b', name: 'b' })).spec.taints, [maintenance]);
});

t.test('the condition Ready, the taint and the log say that a child is lost, and that it is back', async (t) => {
  const { pass, clusters, logger } = await startParent(t);
  const stateOfB = async () => {
    const { spec, status } = await clusters.get({ namespace: 'b', name: 'b' });
    return [spec.taints, status?.conditions];
  };
  t.equal(await pass(14, { one: 'a', two: '' }), 'True True');
  await pass(1, { one: 'a', two: '' });
  t.strictSame(await stateOfB(), [
    [maintenance, { key: 'clusters.clusternet.io/unschedulable', effect: 'NoSchedule' }],
    [
      {
        type: 'Ready',
        status: 'Unknown',
        reason: 'AgentSilent',
        message: 'the cluster, its agent or its link is down',
        lastTransitionTime: '2026-01-01T00:00:19Z',
      },
    ],
  ]);
  await pass(1, { one: 'ab' });
  t.strictSame(await stateOfB(), [
    [maintenance],
    [
      {
        type: 'Ready',
        status: 'True',
        reason: 'AgentConnected',
        message: 'the agent answers heartbeats',
        lastTransitionTime: '2026-01-01T00:00:20Z',
      },
    ],
  ]);
  t.strictSame(logger.lines.slice(-2), [
    ['info', 'a cluster is lost', { cluster: 'b' }],
    ['info', 'a cluster is back', { cluster: 'b' }],
  ]);
});

t.test('nothing is written about children at rest', async (t) => {
  const { pass, clusters } = await startParent(t);
  const { items } = await clusters.list();
  await pass(30, { one: 'a', two: 'b' });
  t.strictSame((await clusters.list()).items, items);
});

t.test("a dead hub's child has time to find another, and is lost if it does not", async (t) => {
  const { pass } = await startParent(t);
  t.equal(await pass(22, { one: 'a' }), 'True True');
  t.equal(await pass(6, { one: 'a' }), 'True Lost');
});

t.test('the time in which the parent was down does not count', async (t) => {
  const { pass, beDown } = await startParent(t);
  await beDown(3_600);
  t.equal(await pass(13, { one: 'a' }), 'True True');
  t.equal(await pass(5, { one: 'a' }), 'True Lost');
  await beDown(1);
  t.equal(await pass(5, { one: 'a' }), 'True Lost', "a dead hub's Lease brings nobody back");
});

t.test("an outage of the parent's store does not count, although the leader's term outlasts it", async (t) => {
  const { pass } = await startParent(t);
  t.equal(await pass(60, {}), 'True True');
});

t.test('if all are silent nobody is lost, and the first to return does not get the work of the others', async (t) => {
  const { pass } = await startParent(t);
  t.equal(await pass(40, { one: '', two: '' }), 'Unknown Unknown');
  t.equal(await pass(13, { one: 'a' }), 'True Unknown');
  t.equal(await pass(3, { one: 'a' }), 'True Lost');
});
