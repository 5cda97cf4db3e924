/** Tests the end and the start of a leadership term, to check that nothing delays the next leader unnecessarily. */
import { setImmediate as yieldTurn } from 'node:timers/promises';
import { configMaps, controllerReference, deployments, notFound, pods } from '@flotilla/api';
import {
  type Transport,
  clientOver,
  createMemoryServer,
  createWorkQueue,
  keyOf,
  nameOfKey,
} from '@flotilla/api-client';
import { createManualClock, createTaskGroup, silentLogger } from '@flotilla/base';
import t, { type Test } from 'tap';
import { allControllers } from '../dist/all-controllers.js';
import { createCaches } from '../dist/caches/caches.js';
import { createChangeFeed } from '../dist/framework/change-feed.js';
import { startCluster, webDeployment } from './support/cluster.ts';

t.test('a stopping controller manager releases its leadership before it cancels its watches', async (t) => {
  const cluster = await startCluster({ nodes: 0 });
  const { transport } = cluster.server.client();
  const leadersAtCancel = new Set<string | undefined>();
  const signals: AbortSignal[] = [];
  const watch: Transport['watch'] = (ref, options) => {
    if (options.signal) signals.push(options.signal);
    return transport.watch(ref, options);
  };
  const client = clientOver({ ...transport, watch }, { fieldManager: 'test', fence: undefined });
  const manager = await cluster.startControllers({ client });
  await cluster.clock.advance(100);
  for (const signal of signals) {
    signal.addEventListener('abort', () =>
      leadersAtCancel.add(cluster.server.elections.leader('kube-controller-manager')),
    );
  }
  await manager.close();
  t.same([...leadersAtCancel], [undefined]);
});

t.test('a controller manager whose lease has expired resumes its term if nobody has led meanwhile', async (t) => {
  const cluster = await startCluster({ nodes: 0 });
  t.teardown(() => cluster.close());
  const logged: string[] = [];
  const logger = { ...silentLogger, info: (message: string) => void logged.push(message), child: () => logger };
  await cluster.startControllers({ logger });
  await cluster.clock.advance(100);
  cluster.server.elections.expireLease('kube-controller-manager');
  await cluster.clock.advance(10_000);
  t.ok(logged.includes('nobody led in between; the term continues'));
  t.notOk(logged.includes('no longer leading'));
});

t.test('with leader election disabled, the controllers run without joining an election', async (t) => {
  const cluster = await startCluster({ nodes: 0 });
  t.teardown(() => cluster.close());
  await cluster.client.resource(deployments).create(webDeployment());
  await cluster.startControllers({ leaderElection: { isEnabled: false } });
  await cluster.clock.advance(100);
  t.same([(await cluster.pods()).length, cluster.server.elections.leader('kube-controller-manager')], [3, undefined]);
});

t.test('a resource that cannot be listed does not delay controllers that do not read it', async (t) => {
  const cluster = await startCluster({ nodes: 0 });
  t.teardown(() => cluster.close());
  cluster.server.intercept = ({ ref }) => {
    if (ref.resource === 'networkpolicies') throw new Error('not now');
  };
  await cluster.client.resource(deployments).create(webDeployment());
  await cluster.startControllers();
  await cluster.clock.advance(100);
  t.equal((await cluster.pods()).length, 3);
});

t.test('the controllers run on an API server that lacks the newest resources, and write none of them', async (t) => {
  const cluster = await startCluster({ nodes: 0 });
  t.teardown(() => cluster.close());
  const verbs = new Set<string>();
  cluster.server.intercept = ({ ref: { group, resource }, verb }) => {
    if (
      !/^(podgroups|devicetaintrules|clustertrustbundles|podcertificaterequests|storageversionmigrations)$/.test(
        resource,
      )
    )
      return;
    verbs.add(verb);
    throw notFound({ group, resource }, '');
  };
  await cluster.client.resource(deployments).create(webDeployment());
  await cluster.startControllers({ rootCa: 'a certificate' });
  await cluster.clock.advance(100);
  t.equal((await cluster.pods()).length, 3);
  t.notOk(verbs.has('create'));
});

t.test(
  'a controller manager that becomes the leader yields to the event loop repeatedly while it starts its controllers',
  async (t) => {
    const cluster = await startCluster({ nodes: 0 });
    t.teardown(() => cluster.close());
    let workedMs = 0;
    // This clock advances by 1 ms each time it is read, to simulate the CPU time that starting the controllers takes.
    const clock = { ...cluster.clock, monotonicMs: () => cluster.clock.monotonicMs() + workedMs++ };
    const manager = await cluster.startControllers({ clock });
    const started = new Set<number>();
    while (manager.health().length < allControllers.filter(({ isOffByDefault }) => !isOffByDefault).length) {
      await yieldTurn();
      started.add(manager.health().length);
    }
    t.ok(started.size > 10, `${started.size} turns`);
  },
);

t.test(
  'a standby controller manager takes over as leader without relisting pods or creating duplicate pods',
  async (t) => {
    const cluster = await startCluster();
    t.teardown(() => cluster.close());
    const leader = await cluster.startControllers();
    await cluster.clock.advance(100);
    const { transport } = cluster.server.client();
    let podLists = 0;
    const list: Transport['list'] = (ref, options) => {
      if (ref.resource === 'pods') podLists++;
      return transport.list(ref, options);
    };
    const client = clientOver({ ...transport, list }, { fieldManager: 'test', fence: undefined });
    const standby = await cluster.startControllers({ client });
    await cluster.client.resource(deployments).create(webDeployment());
    await cluster.run(1000);
    const before = await cluster.pods();
    podLists = 0;
    await leader.close();
    await cluster.run(1000);
    t.same([standby.isLeader, podLists], [true, 0]);
    t.same(await cluster.pods(), before);
    const patch = { type: 'application/merge-patch+json', body: { spec: { replicas: 4 } } } as const;
    await cluster.client.resource(deployments).patch({ namespace: 'default', name: 'web' }, patch);
    await cluster.run(1000);
    t.equal((await cluster.pods()).length, 4);
  },
);

const idleKeys = Array.from({ length: 300 }, (_, i) => `default/idle-${i}`);

/**
 * Sets up a change feed, which fills a work queue from the caches. The caches hold 301 ConfigMaps. The oldest ConfigMap
 * owned two pods, one of which has just been deleted.
 */
async function setUpFeed(t: Test) {
  const client = createMemoryServer({ clock: createManualClock() }).client();
  const createConfigMap = (name: string) =>
    client
      .resource(configMaps)
      .create({ apiVersion: 'v1', kind: 'ConfigMap', metadata: { namespace: 'default', name } });
  const ownerReferences = [controllerReference(await createConfigMap('bereft'))];
  for (const name of ['deleted', 'remaining']) {
    const metadata = { namespace: 'default', name, ownerReferences };
    const spec = { containers: [{ name: 'main', image: 'web' }] };
    await client.resource(pods).create({ apiVersion: 'v1', kind: 'Pod', metadata, spec });
  }
  for (const key of idleKeys) await createConfigMap(nameOfKey(key).name);
  const group = createTaskGroup();
  t.teardown(() => group.close());
  const caches = createCaches(client, [configMaps, pods], {});
  caches.start(group);
  await caches.waitForRevision(0, group.signal);
  await client.resource(pods).delete({ namespace: 'default', name: 'deleted' }, { gracePeriodSeconds: 0 });
  while (caches.of(pods).size > 1) await yieldTurn();
  const queue = createWorkQueue();
  const feed = createChangeFeed(caches, queue);
  t.teardown(() => feed.close());
  return { caches, queue, feed, createConfigMap };
}

t.test(
  'a starting controller queues existing objects in batches, and gives priority to new objects and to objects whose pods changed recently',
  async (t) => {
    const { caches, queue, feed, createConfigMap } = await setUpFeed(t);
    feed.enqueueOn(configMaps, (configMap) => [keyOf(configMap)]);
    feed.enqueueOn(pods, () => ['default/bereft', 'last']);
    feed.start((error) => t.error(error));
    t.equal(queue.size, 64);
    await createConfigMap('new');
    while (!caches.of(configMaps).get('default/new')) await yieldTurn();
    const taken: (string | undefined)[] = [];
    while (taken.at(-1) !== 'last') {
      taken.push(await queue.next());
      queue.done(taken.at(-1) ?? '');
    }
    t.same(taken, ['default/new', 'default/bereft', ...idleKeys.toReversed(), 'last']);
  },
);

t.test(
  "when a controller's event handler throws for a pod that existed at startup, the error is passed to the error callback",
  async (t) => {
    const { feed } = await setUpFeed(t);
    const bug = new Error('a bug');
    feed.enqueueOn(pods, () => {
      throw bug;
    });
    t.equal(await new Promise((resolve) => feed.start(resolve)), bug);
  },
);
