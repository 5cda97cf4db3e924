/** Tests draining and removing a node, and stopping a node's pods through the kubelet's shutdown socket. */
import { once } from 'node:events';
import { configMaps, nodeIdentityPlace, nodes } from '@flotilla/api';
import { apiError, createPod, listPodNames, ownedBy, setNodeReady } from '@flotilla/api-client/test/support/objects';
import { createManualClock, systemClock } from '@flotilla/base';
import { until } from '@flotilla/base/test/support/until';
import { createDirectory, createRecordingLogger, describeFailure } from '@flotilla/base/test/support/bench';
import { createVolumeCluster } from '@flotilla/volumes/test/support/volume-cluster';
import t, { type Test } from 'tap';
import { serveShutdown } from '@flotilla/kubelet/daemon';
import { drainNode, findNode, removeNode, whyNotReady } from '../dist/node-lifecycle/index.js';
import { nodeDirectories, openPodShutdown } from '../dist/node-lifecycle/pod-shutdown.js';
import { stateDirectoryAt } from '../dist/state/state-directory.js';

void t.test('drainNode evicts all pods of the node except DaemonSet pods and mirror pods', async (t) => {
  const { api, context, server, reports } = await createVolumeCluster();
  for (const [name, metadata] of Object.entries({
    bare: {},
    web: ownedBy('ReplicaSet'),
    daemon: ownedBy('DaemonSet'),
    mirror: ownedBy('Node'),
    loose: ownedBy('DaemonSet', false),
  }))
    await createPod(api, name, { nodeName: 'a', terminationGracePeriodSeconds: 0 }, metadata);
  await createPod(api, 'elsewhere', { nodeName: 'b' });
  await drainNode(api, 'a', context);
  t.strictSame(
    [await listPodNames(api), reports, (await findNode(api, 'a', context.signal))?.spec.unschedulable],
    [['daemon', 'elsewhere', 'mirror'], ['draining node a'], true],
  );

  await createPod(api, 'guarded', { nodeName: 'b' });
  const waits = {
    ...context,
    clock: { ...systemClock, after: context.clock.after, monotonicMs: () => context.clock.monotonicMs() * 200 },
  };
  server.intercept = ({ ref }) =>
    ref.name === 'guarded' ? Promise.reject(apiError(429, 'TooManyRequests')) : undefined;
  t.equal(
    await describeFailure(drainNode(api, 'b', waits)),
    'NOT_READY: gave up after 120 s without progress: node b is not drained (default/elsewhere is terminating; default/guarded is protected by a PodDisruptionBudget); --force skips the drain',
  );
  t.notOk((await findNode(api, 'b', context.signal))?.spec.unschedulable, 'a failed drain is undone');
  server.intercept = ({ ref }) =>
    ref.name === 'guarded' ? setNodeReady(api, 'b', false).then(() => Promise.reject(new Error('down'))) : undefined;
  await drainNode(api, 'b', waits);
  await drainNode(api, 'b', waits);
  t.equal(reports.length, 3, 'a node that is not Ready is not drained');
  t.strictSame(
    [whyNotReady(await findNode(api, 'b', context.signal)), whyNotReady(undefined)],
    ['the node is not Ready: a message', 'the kubelet has not registered the node'],
  );
});

void t.test(
  'removeNode asks for confirmation if a node holds volume data, then drains the node, removes it from the store cluster and deletes its remaining pods',
  async (t) => {
    const { api, context, reports: steps } = await createVolumeCluster('a');
    const step = (text: string) => Promise.resolve(void steps.push(text));
    const member = {
      exists: () => Promise.resolve(true),
      checkRemoval: () => step('check'),
      remove: () => step('remove'),
    };
    for (const name of ['a', 'x'])
      await api.resource(configMaps).create({ apiVersion: 'v1', kind: 'ConfigMap', metadata: nodeIdentityPlace(name) });
    for (const name of ['a', 'b']) await createPod(api, `on-${name}`, { nodeName: name }, ownedBy('DaemonSet'));
    await removeNode(api, { name: 'a', force: false, confirm: step, member }, context);
    t.strictSame(steps.splice(0), [
      'check',
      "These claims have their data on node a, and their pods can't run without it:\n  default/data\nThe files stay on its disk. While the node is Ready, `flotilla volume move CLAIM --to NODE` moves a claim.\nAfter its removal, `flotilla volume restore CLAIM` restores one from a backup.",
      'draining node a',
      'remove',
    ]);
    t.strictSame(await listPodNames(api), ['on-b']);
    await removeNode(api, { name: 'b', force: true, confirm: step }, context);
    await removeNode(api, { name: 'only-member', force: false, confirm: step, member }, context);
    t.strictSame(steps, ['check', 'remove']);
    t.equal(
      await describeFailure(removeNode(api, { name: 'x', force: true, confirm: step }, context)),
      'NODE_NOT_FOUND: there is no node x: see `flotilla get nodes`',
    );
    t.strictSame(
      [(await api.resource(nodes).list({})).items, (await api.resource(configMaps).list({})).items],
      [[], []],
    );
  },
);

void t.test('removeNode first asks about pods without a controller and about emptyDir volumes', async (t) => {
  const { api, context } = await createVolumeCluster();
  const withEmptyDir = (emptyDir: { medium?: 'Memory' }) => ({ nodeName: 'a', volumes: [{ name: 'v', emptyDir }] });
  await createPod(api, 'bare', { nodeName: 'a' });
  await createPod(api, 'cache', withEmptyDir({}), ownedBy('ReplicaSet'));
  await createPod(api, 'web', withEmptyDir({ medium: 'Memory' }), ownedBy('ReplicaSet'));
  const confirm = (warning: string) => Promise.reject(new Error(warning));
  await t.rejects(removeNode(api, { name: 'a', force: false, confirm }, context), {
    message: /^.*no controller.*\n {2}default\/bare\n.*emptyDir.*\n {2}default\/cache$/,
  });
  t.strictSame(await listPodNames(api), ['bare', 'cache', 'web']);
});

void t.test('drainNode keeps waiting for a terminating pod until its grace period is over', async (t) => {
  const { api, context } = await createVolumeCluster();
  await createPod(api, 'database', { nodeName: 'a', terminationGracePeriodSeconds: 600 });
  const clock = { ...systemClock, after: context.clock.after, monotonicMs: () => context.clock.monotonicMs() * 20 };
  t.match(await describeFailure(drainNode(api, 'a', { ...context, clock })), /default\/database is terminating/);
  t.ok(clock.monotonicMs() > 700_000);
});

/** Starts the shutdown socket of a fake kubelet whose pods stop only when they are killed. */
async function startShutdown(t: Test, failure?: Error) {
  const state = stateDirectoryAt(createDirectory(t, { 'nodes/a/': '', 'nodes/b/': '' }));
  const [clock, serverClock, logger, kill] = [
    createManualClock(),
    createManualClock(),
    createRecordingLogger(),
    new AbortController(),
  ];
  const [reports, requests, running] = [[] as string[], [] as boolean[], ['j', 'i', 'h', 'g', 'f', 'e', 'd', 'c', 'b']];
  const stopper = {
    runningPods: () => Promise.resolve(running.map((name) => ({ name, graceSeconds: 5 }))),
    async stopPods(request: { kill: AbortSignal; marksNotReady: boolean }) {
      requests.push(request.marksNotReady);
      if (failure) throw failure;
      if (!request.kill.aborted) await once(request.kill, 'abort');
      return running;
    },
  };
  const server = await serveShutdown({ directory: state.node('a'), stopper, clock: serverClock, logger });
  t.teardown(() => server.close());
  const open = (more: object = {}) =>
    openPodShutdown(nodeDirectories(state), {
      clock,
      kill: kill.signal,
      killHint: 'press Ctrl-C',
      report: (text) => void reports.push(text),
      ...more,
    });
  const pass = (ms: number) => serverClock.advance(ms).then(() => clock.advance(ms));
  return { state, clock, serverClock, logger, kill, reports, requests, running, server, open, pass };
}

void t.test(
  'during a cluster shutdown, the progress output lists the pods still running after one second, and ends with the pods that had to be killed',
  async (t) => {
    const s = await startShutdown(t);
    const shutdown = await s.open();
    t.strictSame([shutdown.unreached, nodeDirectories(stateDirectoryAt('/none'))], [[s.state.node('b')], []]);
    shutdown.begin({ marksNotReady: true });
    const following = shutdown.follow();
    await until(() => s.requests.length);
    await s.pass(980);
    t.strictSame(s.reports, []);
    await s.pass(1_020);
    s.running.splice(2);
    await s.pass(1_000);
    s.running.pop();
    await s.pass(1_000);
    s.running.push('a');
    s.kill.abort();
    await s.server.stopPods();
    await s.pass(20);
    t.strictSame(s.reports, [
      `waiting for 9 pods to exit: ${'b c d e f g h i'
        .split(' ')
        .map((name) => `${name} (up to 5 s)`)
        .join(', ')} and 1 more`,
      'press Ctrl-C',
      'waiting for 2 pods to exit: i (up to 5 s), j (up to 5 s)',
      'waiting for 1 pod to exit: j (up to 5 s)',
      'killed 2 pods that had not exited: a, j',
    ]);
    t.strictSame([await following, s.requests, s.serverClock.pending], [true, [true], 0]);
    t.strictSame(s.logger.lines, [
      ['info', 'stopping all pods', undefined],
      ['info', 'all pods have stopped', { killed: 'j,a' }],
    ]);
    t.ok(await (await s.open({ clock: systemClock })).follow(), 'a later client learns the outcome');
  },
);

void t.test(
  "the wait for a cluster's pods to stop reports failure if a kubelet fails, stops responding or exits",
  async (t) => {
    const s = await startShutdown(t, new Error('no runtime'));
    for (const [kill, limitMs] of [
      [s.kill.signal, 60_000],
      [AbortSignal.abort(), 5_000],
    ] as const) {
      const clock = createManualClock(0, () => Promise.resolve().then().then());
      let outcome: boolean | undefined;
      const shutdown = await s.open({ clock, kill });
      await clock.advance(limitMs - 20);
      void shutdown.follow().then((isDone) => (outcome = isDone));
      await s.pass(0);
      t.equal(outcome, undefined);
      await clock.advance(20).then(() => s.pass(0));
      t.equal(outcome, false);
    }
    await s.server.stopPods();
    t.notOk(await (await s.open({ clock: systemClock })).follow());
    t.strictSame(
      [s.reports, s.requests, s.logger.lines[1]],
      [['failed to stop pods: no runtime'], [false], ['warn', 'failed to stop the pods', { reason: 'no runtime' }]],
    );
    const exiting = await startShutdown(t);
    const shutdown = await exiting.open({ clock: systemClock });
    await exiting.pass(0);
    exiting.server.close();
    t.notOk(await shutdown.follow());
    t.equal((await exiting.open()).unreached.length, 2);
  },
);
