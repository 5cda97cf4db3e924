/** The order of things at the end and at the start of a term: nothing delays the next leader that need not. */
import { setImmediate as yieldTurn } from 'node:timers/promises';
import { deployments } from '@flotilla/api';
import { type Transport, clientOver } from '@flotilla/api-client';
import t from 'tap';
import { allControllers } from '../dist/all-controllers.js';
import { startCluster, webDeployment } from './support/cluster.ts';

t.test('a manager that stops gives the lead away before it cancels its watches', async (t) => {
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

t.test('without leader election the controllers run, and nobody campaigns', async (t) => {
  const cluster = await startCluster({ nodes: 0 });
  t.teardown(() => cluster.close());
  await cluster.client.resource(deployments).create(webDeployment());
  await cluster.startControllers({ leaderElection: { isEnabled: false } });
  await cluster.clock.advance(100);
  t.same([(await cluster.pods()).length, cluster.server.elections.leader('kube-controller-manager')], [3, undefined]);
});

t.test('a resource that cannot be read delays only the controllers that read everything', async (t) => {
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

t.test('the calls of a new leader do not wait until all its controllers have started', async (t) => {
  const cluster = await startCluster({ nodes: 0 });
  t.teardown(() => cluster.close());
  let workedMs = 0;
  // Time passes while the manager computes.
  const clock = { ...cluster.clock, monotonicMs: () => cluster.clock.monotonicMs() + workedMs++ };
  const manager = await cluster.startControllers({ clock });
  const started = new Set<number>();
  while (manager.health().length < allControllers.filter(({ isOffByDefault }) => !isOffByDefault).length) {
    await yieldTurn();
    started.add(manager.health().length);
  }
  t.ok(started.size > 10, `${started.size} turns`);
});

t.test('the standby of a large cluster watches nothing, and makes no pod twice when it takes over', async (t) => {
  const cluster = await startCluster();
  t.teardown(() => cluster.close());
  const leader = await cluster.startControllers({ warmPodsMax: 1 });
  await cluster.clock.advance(100);
  const { transport } = cluster.server.client();
  const signals: (AbortSignal | undefined)[] = [];
  const watch: Transport['watch'] = (ref, options) => {
    signals.push(options.signal);
    return transport.watch(ref, options);
  };
  const client = clientOver({ ...transport, watch }, { fieldManager: 'test', fence: undefined });
  const watches = (): number => signals.filter((signal) => signal?.aborted === false).length;
  const standby = await cluster.startControllers({ client, warmPodsMax: 1 });
  await cluster.clock.advance(100);
  t.ok(watches() > 0, 'warm while the cluster is small');
  await cluster.client.resource(deployments).create(webDeployment());
  await cluster.run(1000);
  t.equal(watches(), 0);
  const before = await cluster.pods();
  await leader.close();
  await cluster.run(1000);
  t.same([standby.isLeader, await cluster.pods()], [true, before]);
  const patch = { type: 'application/merge-patch+json', body: { spec: { replicas: 4 } } } as const;
  await cluster.client.resource(deployments).patch({ namespace: 'default', name: 'web' }, patch);
  await cluster.run(1000);
  t.equal((await cluster.pods()).length, 4);
});
