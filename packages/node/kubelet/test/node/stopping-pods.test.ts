/** Tests the order and the deadlines with which a node stops all its pods. */
import { sleep } from '@flotilla/base';
import type { RuntimeService } from '@flotilla/cri';
import t from 'tap';
import { podIdentityOf, podUidLabel } from '../../dist/pod/pod-identity.js';
import { createKeptPodStopper, readKeptPods, writeKeptPods } from '../../dist/shutdown/kept-pods.js';
import { createNodeShutdown, type ShutdownPeriod } from '../../dist/shutdown/node-shutdown.js';
import { call, callAt, checkFields, named } from '../support/expectations.ts';
import { fake, podWith, type Sketch } from '../support/fakes.ts';
import { Fixture } from '../support/fixture.ts';

const pods = [
  podWith({ name: 'driver', priority: 2_000_000_000, terminationGracePeriodSeconds: 5 }),
  podWith({ metadata: { deletionGracePeriodSeconds: 7 } }),
];

/** Runs `pods` and a pod with an unknown spec. Only `web` has to be killed. */
function runtimeOf(f: Fixture): RuntimeService {
  const select = (
    ids: string[],
    {
      pod_sandbox_id: id,
      label_selector: labels,
    }: Sketch<{ pod_sandbox_id: string; label_selector: Record<string, string> }> = {},
  ) =>
    ids
      .filter((one) => (labels?.[podUidLabel] ?? id ?? one).startsWith(one))
      .map((name) => ({ id: name, pod_sandbox_id: name, metadata: podIdentityOf(podWith({ name })) }));
  return fake({
    ...f.spies('stopContainer', 'stopPodSandbox'),
    listPodSandbox: f.stub('listPodSandbox', ({ filter }) => ({
      items: filter ? [] : select(['driver', 'web', 'unknown', 'idle']),
    })),
    listContainers: ({ filter }) => ({
      containers: select(['driver', 'web', 'unknown', ...(filter?.state ? [] : ['idle'])], filter),
    }),
    containerStatus: async ({ container_id: id }) =>
      id === 'unknown'
        ? Promise.reject(new Error('gone'))
        : {
            status: {
              labels: {},
              annotations: {},
              metadata: { name: 'main' },
              state: 'CONTAINER_RUNNING',
              started_at: 0n,
              finished_at: 0n,
              exit_code: id === 'web' ? 137 : 0,
            },
          },
  });
}

function openStopper(f: Fixture) {
  writeKeptPods(f.path(), pods);
  return createKeptPodStopper(fake({ ...f.context, dataDirectory: f.path(), runtime: { containers: runtimeOf(f) } }));
}

const stopAt = (atMs: number, id: string, timeout: number) =>
  callAt(atMs, 'stopContainer', { container_id: id, timeout });
const allIds = ['driver', 'web', 'unknown', 'idle'];
const teardownAt = (atMs: number) => [
  ...allIds.map((id) => stopAt(atMs, id, 0)),
  ...allIds.map((id) => callAt(atMs, 'stopPodSandbox', { pod_sandbox_id: id })),
];

t.test('kept pods get their grace periods, critical pods stop last, and a hung stop is given up', async (t) => {
  const f = new Fixture(t);
  t.strictSame(readKeptPods(f.path()), []);
  const stopper = openStopper(f);
  checkFields(t, await stopper.runningPods(), [
    { name: 'shop/driver', graceSeconds: 5 },
    { name: 'shop/web', graceSeconds: 7 },
    { name: 'shop/unknown', graceSeconds: 30 },
  ]);
  f.holdNext('stopContainer', 1e6);
  const [killed] = await Promise.all([
    stopper.stopPods({ kill: f.signal, marksNotReady: false }),
    f.clock.advance(40_000),
  ]);
  t.strictSame(killed, ['shop/web']);
  // The wait ends 10 s after the longest grace period.
  checkFields(t, f.takeCalls(), [
    stopAt(0, 'unknown', 30),
    stopAt(0, 'web', 7),
    stopAt(40_000, 'driver', 5),
    ...teardownAt(40_000),
  ]);
});

t.test('an aborted shutdown kills at once, and a hung runtime blocks it for only 60 s', async (t) => {
  const f = new Fixture(t);
  f.holdNext('stopPodSandbox', 1e6);
  const stopped = openStopper(f).stopPods({ kill: AbortSignal.abort(), marksNotReady: false });
  t.equal(await f.durationOf(stopped, 70_000), 60_000);
  await t.rejects(stopped, { code: 'RUNTIME_FAILED' });
  checkFields(t, f.takeCalls(), teardownAt(0));
});

/** Stopping all pods takes 5 s, unless they are killed. */
function openShutdown(f: Fixture, periods: readonly ShutdownPeriod[]) {
  const list = () => [
    ...pods,
    podWith({ name: 'lowest', priority: -5 }),
    podWith({ name: 'done', status: { phase: 'Succeeded' } }),
  ];
  const stopAllPods = f.spy('stopAllPods', (_: unknown, kill: AbortSignal) => sleep(f.clock, 5000, kill));
  return createNodeShutdown(
    fake({
      ...f.context,
      ...f.spies('started', 'flushNodeStatus'),
      periods,
      dataDirectory: f.path(),
      runtime: runtimeOf(f),
      pods: { list, stopAllPods, ...f.spies('kill', 'flushStatuses', 'close') },
    }),
  );
}

const byPriority = [
  { priority: 2_000_000_000, graceSeconds: 2 },
  { priority: 0, graceSeconds: 3 },
];

t.test('with shutdown periods, pods fail once, in groups by priority', async (t) => {
  const f = new Fixture(t);
  const shutdown = openShutdown(f, byPriority);
  f.holdNext('kill', 1e6);
  await Promise.all([shutdown.stopPods({ kill: f.signal, marksNotReady: false }), f.clock.advance(10_000)]);
  const failure = {
    reason: 'Terminated',
    message: 'Pod was terminated in response to imminent node shutdown.',
    isDisruption: true,
  };
  checkFields(t, f.takeCalls(), [
    call('started'),
    callAt(0, 'kill', named('web'), { failure, graceSeconds: 3 }),
    callAt(0, 'kill', named('lowest'), { failure, graceSeconds: 3 }),
    callAt(3000, 'kill', named('driver'), { failure, graceSeconds: 2 }),
    ...['flushNodeStatus', 'flushStatuses', 'close', 'stopAllPods'].map((name) => call(name)),
  ]);
  t.equal(shutdown.isInProgress(), true);
  t.equal(await f.durationOf(shutdown.closeAndStopPods(), 10_000), 1500);
  t.strictSame(f.takeCallNames(), ['close', 'stopAllPods']);
});

t.test('a shutdown that must kill at once skips its periods', async (t) => {
  const f = new Fixture(t);
  await openShutdown(f, byPriority).stopPods({ kill: AbortSignal.abort(), marksNotReady: false });
  t.strictSame(f.takeCallNames(), ['close', 'stopAllPods']);
});

t.test('without shutdown periods, pods are stopped but do not fail', async (t) => {
  const f = new Fixture(t);
  await Promise.all([openShutdown(f, []).stopPods({ kill: f.signal, marksNotReady: true }), f.clock.advance(5000)]);
  t.strictSame(f.takeCallNames(), ['started', 'close', 'stopAllPods', 'flushNodeStatus']);
});

t.test('a kubelet that leaves its pods running saves their specs, and exits even if the runtime is down', async (t) => {
  const f = new Fixture(t);
  const shutdown = openShutdown(f, []);
  f.failNext('listPodSandbox');
  await shutdown.closeAndKeepPods();
  await shutdown.closeAndKeepPods();
  checkFields(t, readKeptPods(f.path()), [named('driver'), named('web')]);
  t.strictSame(f.takeCallNames(), ['close', 'close']);
});
