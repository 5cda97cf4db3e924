/**
 * These tests check, on a manual clock, when the parent marks a disconnected child cluster as lost. The tests write the
 * hubs' Leases themselves.
 */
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

  /**
   * Advances the clock while each hub in `hubs` lists the given children in its Lease. Returns the states of the
   * clusters `a` and `b`.
   */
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

t.test(
  'the parent taints a disconnected child cluster after the grace period, and removes that taint, but no other, when the child reconnects',
  async (t) => {
    const { pass, clusters } = await startParent(t);
    t.equal(await pass(13, { one: 'a', two: '' }), 'True True');
    t.equal(await pass(3, { one: 'a', two: '' }), 'True Lost');
    t.equal(await pass(2, { one: 'ab' }), 'True True');
    t.strictSame((await clusters.get({ namespace: 'b', name: 'b' })).spec.taints, [maintenance]);
  },
);

t.test(
  'the parent updates the Ready condition and the taint, and logs a line, when a child is lost and when it returns',
  async (t) => {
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
          message: 'the agent responds to heartbeats',
          lastTransitionTime: '2026-01-01T00:00:20Z',
        },
      ],
    ]);
    t.strictSame(logger.lines.slice(-2), [
      ['info', 'a cluster is lost', { cluster: 'b' }],
      ['info', 'a cluster is back', { cluster: 'b' }],
    ]);
  },
);

t.test('the parent does not write to the ManagedClusters of children that stay connected', async (t) => {
  const { pass, clusters } = await startParent(t);
  const { items } = await clusters.list();
  await pass(30, { one: 'a', two: 'b' });
  t.strictSame((await clusters.list()).items, items);
});

t.test(
  'when a hub dies, its child has time to reconnect to another hub, and is marked as lost only if it does not',
  async (t) => {
    const { pass } = await startParent(t);
    t.equal(await pass(22, { one: 'a' }), 'True True');
    t.equal(await pass(6, { one: 'a' }), 'True Lost');
  },
);

t.test("time during which the parent's controller was down does not count toward a child's grace period", async (t) => {
  const { pass, beDown } = await startParent(t);
  await beDown(3_600);
  t.equal(await pass(13, { one: 'a' }), 'True True');
  t.equal(await pass(5, { one: 'a' }), 'True Lost');
  await beDown(1);
  t.equal(await pass(5, { one: 'a' }), 'True Lost', "a dead hub's Lease brings nobody back");
});

t.test(
  'the parent does not mark child clusters as lost while no hub renews its Lease, as during a store outage',
  async (t) => {
    const { pass } = await startParent(t);
    t.equal(await pass(60, {}), 'True True');
  },
);

t.test(
  'no child is marked as lost while all children are disconnected, and the grace period restarts when the first one returns',
  async (t) => {
    const { pass } = await startParent(t);
    t.equal(await pass(40, { one: '', two: '' }), 'Unknown Unknown');
    t.equal(await pass(13, { one: 'a' }), 'True Unknown');
    t.equal(await pass(3, { one: 'a' }), 'True Lost');
  },
);
