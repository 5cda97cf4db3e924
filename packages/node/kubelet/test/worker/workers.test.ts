/** Tests the steps of a pod's worker, and how the dispatcher starts and ends workers. */
import { EventEmitter, once } from 'node:events';
import { mirrorPodAnnotation, pods, type Pod } from '@flotilla/api';
import { createMemoryServer } from '@flotilla/api-client';
import { OperatingError } from '@flotilla/base';
import type { RuntimeService } from '@flotilla/cri';
import t from 'tap';
import { podIdentityOf } from '../../dist/pod/pod-identity.js';
import { graceSecondsAnnotation } from '../../dist/pod/pod-spec.js';
import type { ContainerView, PodView } from '../../dist/pod/pod-view.js';
import type { FatalProbe } from '../../dist/probe/prober.js';
import { createContainerSync } from '../../dist/worker/container-sync.js';
import { planPod } from '../../dist/worker/plan.js';
import { createPodCleanup } from '../../dist/worker/pod-cleanup.js';
import { createPodDispatcher } from '../../dist/worker/pod-dispatcher.js';
import { PodWorker, type PodParts, type PodWorkerOptions, type WorkerHandle } from '../../dist/worker/pod-worker.js';
import { createRestartBackoff } from '../../dist/worker/restart-backoff.js';
import { call, callAt, checkCases, checkFields, named, warningEvent } from '../support/expectations.ts';
import {
  apiError,
  exited,
  fake,
  fakeClient,
  podWith,
  running,
  sandbox,
  sidecar,
  staticPod,
  type PodSketch,
  type Sketch,
  viewOf,
} from '../support/fakes.ts';
import { Fixture } from '../support/fixture.ts';

/** Returns a runtime that reports `view`. */
function runtimeOf(f: Fixture, { sandboxes, containers }: PodView): RuntimeService {
  return fake({
    ...f.spies('stopPodSandbox', 'removePodSandbox', 'removeContainer'),
    listPodSandbox: () => ({ items: sandboxes }),
    listContainers: () => ({ containers }),
    podSandboxStatus({ pod_sandbox_id: id }) {
      const metadata = sandboxes.find((one) => one.id === id);
      return {
        status: {
          id,
          metadata,
          state: metadata?.ready && 'SANDBOX_READY',
          network: { ip: metadata?.address, additional_ips: [] },
        },
      };
    },
    containerStatus({ container_id: id }) {
      const metadata = containers.find((one) => one.id === id);
      return {
        status: {
          metadata,
          state: metadata?.state,
          pod_sandbox_id: metadata?.sandboxId,
          labels: {},
          annotations: {},
          started_at: 0n,
          finished_at: 0n,
        },
      };
    },
  });
}

async function startWorker(f: Fixture, sketch: PodSketch = {}, options: Sketch<PodWorkerOptions> = {}) {
  const state = { areFilesMissing: false, handle: fake<WorkerHandle>({}) };
  const histogram = (name: string) => ({
    with: (label = '') => ({ observe: (seconds: number) => f.spy(name)(seconds, label) }),
  });
  const parts = fake<PodParts>({
    prober: {
      keep: () => undefined,
      watch: () => undefined,
      ...f.spies('endFatalProbes'),
      close: f.spy('close prober'),
    },
    stops: { ...f.spies('shorten'), ...f.spies('stop') },
    volumes: {
      ...f.spies('tearDown'),
      refresh: f.stub('refresh', () => Infinity),
      areFilesMissing: () => state.areFilesMissing,
      close: f.spy('close volumes'),
    },
    sync: { isReplaced: () => true, granted: (pod) => pod, run: () => f.spy('sync', () => ({ resyncMs: Infinity }))() },
    pause: { sync: () => undefined, affects: () => false },
    statusOf: ({ terminating, failure }) => ({ phase: terminating ? 'Failed' : 'Running', reason: failure?.reason }),
  });
  const worker = new PodWorker(
    podWith(sketch),
    fake({
      ...f.context,
      client: fakeClient(f),
      runtime: runtimeOf(f, viewOf(running())),
      admission: f.spies('admit'),
      statuses: { newest: (pod) => pod, set: f.spy('report'), ...f.spies('delivered') },
      cleanup: f.spies('removeDeadContainers', 'releaseDevices', 'removePod'),
      metrics: {
        podSyncs: histogram('sync seconds'),
        podStarts: histogram('start seconds'),
        countTerminations: () => undefined,
        volumes: { forget: f.spy('forget volume metrics') },
      },
      createParts: (_, handle) => (state.handle = handle) && parts,
      ...options,
    }),
  );
  f.signal.addEventListener('abort', () => worker.stop());
  f.group.run('worker', () => worker.run());
  await f.clock.advance(0);
  return { worker, state };
}

const deleted = (deletionGracePeriodSeconds: number) => ({
  metadata: { deletionTimestamp: 'now', deletionGracePeriodSeconds },
});
const stopWithin = (graceSeconds: number) =>
  call('stop', { message: 'Stopping container main', podAddress: '10.0.0.5', graceSeconds });
const report = (status: object) => call('report', named('web'), status);
const deletion = call(
  'delete Pod',
  { namespace: 'shop', name: 'web' },
  { gracePeriodSeconds: 0, preconditions: { uid: 'web-uid' } },
);

t.test('the gap before a container with a new image is reported only if it lasts', async (t) => {
  const f = new Fixture(t);
  f.holdNext('sync', 10_000);
  await startWorker(f, {}, { pullsImages: true, runtime: runtimeOf(f, viewOf(exited('main', 143))) });
  await f.clock.advance(2900);
  t.strictSame(f.takeCallNames('report'), []);
  await f.clock.advance(100);
  t.strictSame(f.takeCallNames('report'), ['report']);
  await f.clock.advance(7000);
});

t.test('a worker syncs every minute and when files are missing, and reports the status around a pull', async (t) => {
  const f = new Fixture(t);
  f.holdNext('sync', 2000);
  const { worker, state } = await startWorker(f, {}, { pullsImages: true });
  f.failNext('refresh');
  await f.clock.advance(2000);
  t.strictSame(f.takeCallNames('admit', 'report', 'sync', 'removeDeadContainers'), [
    'admit',
    'report',
    'sync',
    'report',
    'removeDeadContainers',
  ]);
  checkFields(t, f.takeEvents(), [warningEvent('FailedMount', 'it broke')]);
  await f.clock.advance(60_000);
  checkFields(t, f.takeCalls('sync'), [callAt(62_000, 'sync')]);
  checkFields(t, f.takeCalls('start seconds', 'sync seconds'), [
    call('start seconds'),
    call('sync seconds', 2, 'create'),
    call('sync seconds', 0, 'sync'),
  ]);
  for (const [areFilesMissing, expected] of [
    [false, []],
    [true, ['sync']],
  ] as const) {
    state.areFilesMissing = areFilesMissing;
    worker.checkVolumes();
    await f.clock.advance(0);
    t.strictSame(f.takeCallNames('sync'), expected);
  }
});

t.test("a probe's failures and warnings become Events", async (t) => {
  const f = new Fixture(t);
  const { probeListener } = (await startWorker(f)).state.handle;
  probeListener.failed({ name: 'main' }, 'refused');
  probeListener.warned({ name: 'main' }, 'Startup', 'redirected');
  checkFields(t, f.takeEvents(), [
    warningEvent('Unhealthy', 'refused'),
    warningEvent('ProbeWarning', 'Startup probe warning: redirected'),
  ]);
});

t.test('a deleted pod is stopped, reported, unmounted and removed before its object is deleted', async (t) => {
  const f = new Fixture(t);
  const { worker, state } = await startWorker(f);
  f.takeCalls();
  f.holdNext('stop', 3000);
  worker.update(podWith(deleted(20)));
  await f.clock.advance(2000);
  t.equal(state.handle.unwanted.aborted, true);
  checkFields(t, f.takeCalls('endFatalProbes', 'stop', 'report'), [
    call('endFatalProbes'),
    stopWithin(20),
    callAt(1000, 'report'),
  ]);

  f.failNext('tearDown');
  worker.update(podWith(deleted(5)));
  await f.clock.advance(0);
  checkFields(t, f.takeCalls('shorten', 'report'), [call('shorten', 5), call('report')]);
  f.takeCalls('sync seconds');
  await f.clock.advance(6000);
  checkFields(t, f.takeCalls(), [
    callAt(3000, 'stopPodSandbox', { pod_sandbox_id: 'box' }),
    call('releaseDevices'),
    report({ phase: 'Failed' }),
    call('forget volume metrics', 'web-uid'),
    callAt(3000, 'tearDown'),
    callAt(8000, 'tearDown'),
    call('delivered'),
    call('removePod'),
    deletion,
  ]);
  checkFields(t, f.takeEvents(), [warningEvent('FailedUnmount', 'it broke')]);

  state.areFilesMissing = true;
  worker.checkVolumes();
  await f.clock.advance(0);
  t.strictSame(f.takeCalls(), [], "a terminated pod's files no longer matter");
  worker.forget();
  await f.clock.advance(0);
  t.strictSame(f.takeCallNames('delete Pod', 'close volumes', 'close prober'), ['close volumes', 'close prober']);
});

t.test('a failed deletion of the Pod object is retried, unless a newer pod has its name', (t) => {
  const countDeletions = async (reason: string) => {
    const f = new Fixture(t);
    f.failNext('delete Pod', apiError(reason));
    await startWorker(f, deleted(1));
    await f.clock.advance(10_000);
    return f.takeCalls('delete Pod').length;
  };
  return checkCases(t, countDeletions, [
    ['InternalError', 2],
    ['Conflict', 1],
    ['NotFound', 1],
  ]);
});

const eviction = { failure: { reason: 'Evicted', message: 'no room' }, graceSeconds: 3 };
const removal = call('removePod');
const endings: [
  title: string,
  PodSketch,
  ((worker: PodWorker) => unknown) | undefined,
  calls: object[],
  events?: object[],
][] = [
  [
    "an evicted pod gets the eviction's grace period, and loses its files at once",
    {},
    (worker) => void worker.kill(eviction),
    [stopWithin(3), removal],
    [warningEvent('Evicted', 'no room')],
  ],
  [
    'a pod is stopped at its deadline, and keeps its logs',
    { activeDeadlineSeconds: 5, status: { phase: 'Running', startTime: '2026-01-01T00:00:00Z' } },
    undefined,
    [{ ...stopWithin(30), atMs: 5000 }],
    [warningEvent('DeadlineExceeded', 'Pod was active on the node longer than the specified deadline')],
  ],
  [
    'a pod whose deadline and grace period are bigints is stopped with that grace period',
    {
      activeDeadlineSeconds: (2n ** 62n) as unknown as number,
      terminationGracePeriodSeconds: (2n ** 62n) as unknown as number,
      status: { phase: 'Succeeded', startTime: '2026-01-01T00:00:00Z' },
    },
    undefined,
    [stopWithin(2 ** 62)],
  ],
  [
    'a pod that has finished earlier is stopped, and keeps its logs',
    { status: { phase: 'Succeeded' } },
    undefined,
    [stopWithin(30)],
  ],
  [
    'a pod that another writer fails is stopped',
    {},
    (worker) => worker.update(podWith({ status: { phase: 'Failed' } })),
    [stopWithin(30)],
  ],
  ['a force-deleted pod gets 1 s', {}, (worker) => worker.forget(), [stopWithin(1), removal]],
  [
    'a pod that was deleted while the kubelet was out of touch gets its own grace period',
    {},
    (worker) => worker.forget({ finalStateUnknown: true }),
    [stopWithin(30), removal],
  ],
  [
    'a pod that was evicted from a silent node gets its own grace period',
    { ...deleted(0), status: { conditions: [{ type: 'DisruptionTarget', reason: 'DeletionByTaintManager' }] } },
    undefined,
    [stopWithin(30), removal, deletion],
  ],
  [
    'a pod with a Docker stop timeout of 0 is killed at once',
    { ...deleted(1), docker: { stopTimeoutSeconds: 0 } },
    undefined,
    [stopWithin(0), removal, deletion],
  ],
  [
    'a static pod that has lost its manifest is removed without a request to the API server',
    { metadata: { ...staticPod.metadata, ...deleted(1).metadata } },
    undefined,
    [stopWithin(1), removal],
  ],
];
for (const [title, sketch, end, calls, events = []] of endings) {
  t.test(title, async (t) => {
    const f = new Fixture(t);
    const { worker } = await startWorker(f, sketch);
    end?.(worker);
    await f.clock.advance(5000);
    checkFields(t, f.takeCalls('stop', 'removePod', 'delete Pod'), calls);
    checkFields(t, f.takeEvents(), events);
    t.strictSame(f.takeCallNames('stopPodSandbox', 'releaseDevices', 'tearDown').slice(0, 3), [
      'stopPodSandbox',
      'releaseDevices',
      'tearDown',
    ]);
  });
}

t.test("the final status has the reason of the kubelet's decision, and a force-deleted pod gets none", (t) => {
  const reportsAfter = async (end: (worker: PodWorker) => unknown) => {
    const f = new Fixture(t);
    const { worker } = await startWorker(f);
    f.takeCalls();
    end(worker);
    await f.clock.advance(0);
    return f.takeCalls('report');
  };
  return checkCases(t, reportsAfter, [
    [(worker) => worker.kill(eviction), [report({ phase: 'Failed', reason: 'Evicted' })], 'evicted'],
    [(worker) => worker.forget(), [], 'force-deleted'],
  ]);
});

t.test('a worker that is stopped during a termination leaves the rest to the next kubelet', async (t) => {
  const f = new Fixture(t);
  f.holdNext('stop', 500);
  const { worker } = await startWorker(
    f,
    {},
    { admission: { admit: () => ({ reason: 'OutOfcpu', message: 'no room' }) } },
  );
  checkFields(t, f.takeEvents(), [warningEvent('OutOfcpu', 'no room')]);
  worker.stop();
  await Promise.all([worker.terminated, f.clock.advance(500)]);
  t.strictSame(f.takeCallNames(), ['endFatalProbes', 'stop', 'close volumes', 'close prober']);
});

function openSync(f: Fixture, failure?: FatalProbe) {
  const sync = createContainerSync(
    fake({
      stops: { isStopping: (id) => id === 'stopping', stop: f.spy('stop') },
      resizer: {
        conditionOf: () => undefined,
        granted: (pod) => pod,
        run: (_, { containers }) => containers.filter(({ id }) => id === 'resized'),
      },
      fieldChecks: {
        ...f.spies('warnAboutIgnored'),
        rejectionOf: (_, { image }) => image === 'refused' && { reason: 'FieldsRefused' },
      },
      claims: { prepare: () => undefined },
      volumes: { prepare: f.spy('prepare', () => new Map()), takeLosses: () => new Map([['lost', 5000]]) },
      startSandbox: f.spy('startSandbox', (pod: Pod) => !pod.spec.hostPID && sandbox),
      startContainer: ({ container, attempt }) =>
        f.spy<unknown[]>('start', () =>
          container.image === 'absent' ? { retry: { reason: 'ErrImagePull' } } : 'started',
        )(container.name, attempt),
    }),
    fake({
      ...f.context,
      ...f.spies('reportStatus'),
      wake: () => undefined,
      runtime: f.spies('removeContainer'),
      prober: { healthOf: () => ({ failure }) },
    }),
  );
  return async (sketch: PodSketch, view: PodView) => ({
    outcome: await sync.run(podWith({ restartPolicy: 'Always', ...sketch }), view),
    waiting: sync.waitingOf('main'),
    isReplaced: view.containers.some(({ id }) => sync.isReplaced(id)),
    calls: f.takeCalls(),
    events: f.takeEvents(),
  });
}

const [idle, retried] = [{ resyncMs: Infinity }, { resyncMs: 5000 }];
const prepare = call('prepare');

t.test('a sync prepares volumes, starts the sandbox and the containers, and records why one waits', async (t) => {
  const f = new Fixture(t);
  const run = ([sketch, view]: [PodSketch, PodView]) => openSync(f)(sketch, view);
  const stopped = { sandboxes: [{ ...sandbox, ready: false }], containers: [] };
  const upToSandbox = [prepare, call('warnAboutIgnored'), call('startSandbox', named('web'), 1)];
  const created = running('main', { state: 'CONTAINER_CREATED', attempt: 2 });
  await checkCases(t, run, [
    [
      [{}, stopped],
      { outcome: idle, calls: [...upToSandbox, call('reportStatus'), call('start', 'main', 0)] },
      'a new sandbox',
    ],
    [[{ hostPID: true }, stopped], { outcome: retried, calls: upToSandbox }, 'the sandbox fails to start'],
    [
      [{ main: { image: 'refused' } }, stopped],
      { outcome: idle, waiting: { reason: 'FieldsRefused' }, calls: [] },
      'refused fields',
    ],
    [[{ main: { image: 'absent' } }, viewOf()], { outcome: retried, waiting: { reason: 'ErrImagePull' } }, 'no image'],
    [
      [{}, viewOf(created)],
      { calls: [prepare, call('removeContainer', { container_id: 'main-2' }), call('start', 'main', 2)] },
      'a container that was only created is created again',
    ],
    [[{ restartPolicy: 'Never' }, viewOf(exited('main', 0))], { outcome: 'finished', calls: [] }, 'a finished pod'],
  ]);
  f.failNext('prepare', new OperatingError('MOUNT_FAILED', 'no disk'));
  checkFields(t, await run([{}, stopped]), {
    outcome: retried,
    waiting: { reason: 'ContainerCreating', message: 'no disk' },
    calls: [prepare],
    events: [warningEvent('FailedMount', 'no disk')],
  });
  f.failNext('prepare');
  await t.rejects(run([{}, stopped]), /it broke/);
  await f.group.close();
  t.notOk(
    (await run([{}, viewOf()])).calls.some(({ name }) => name === 'start'),
    'an unwanted pod starts nothing',
  );
});

t.test('a sync stops a container that fails a probe, has changed or has lost a volume', async (t) => {
  const f = new Fixture(t);
  const run = ([sketch, view, failure]: [PodSketch, Partial<ContainerView>, FatalProbe?]) =>
    openSync(f, failure)(sketch, viewOf(running('main', view)));
  const probed = {
    main: { startupProbe: { terminationGracePeriodSeconds: 1 }, livenessProbe: { terminationGracePeriodSeconds: 2 } },
  };
  const never = { restartPolicy: 'Never' };
  const mounting = { main: { volumeMounts: [{ name: 'lost' }] } };
  const stop = (graceSeconds: number, message: string | RegExp) => [
    call('stop', { podAddress: '10.0.0.5', graceSeconds, message }),
  ];
  const replaced = (graceSeconds: number, why: string) => ({
    isReplaced: true,
    calls: stop(graceSeconds, `Container main ${why}`),
  });
  const lost = (outlook: RegExp) => [warningEvent('VolumeLost', outlook)];
  // The first stop fails, which must not fail the sync.
  f.failNext('stop');
  await checkCases(t, run, [
    [[probed, {}, 'Startup'], replaced(1, 'failed startup probe, will be restarted')],
    [[probed, {}, 'Liveness'], replaced(2, 'failed liveness probe, will be restarted')],
    [[never, {}, 'Liveness'], { isReplaced: false, calls: stop(30, /^Container main failed liveness probe$/) }],
    [[never, {}, 'Startup'], { isReplaced: false, calls: stop(30, /^Container main failed startup probe$/) }],
    [[{}, { id: 'stopping' }, 'Liveness'], { calls: [] }],
    [[never, { createdFrom: { image: 'old', resources: {} } }], replaced(30, 'definition changed, will be restarted')],
    [[never, { id: 'resized' }], replaced(30, 'resize requires restart')],
    [[mounting, {}], { ...replaced(30, 'lost a volume, will be restarted'), events: lost(/it will be restarted/) }],
    [[{ ...never, ...mounting }, {}], { calls: [], events: lost(/create the pod again/) }],
  ]);
});

t.test('a crash loop has one BackOff Event for each exit', (t) => {
  const f = new Fixture(t);
  const sync = openSync(f);
  const run = ({ attempt, agoMs = 0 }: { attempt: number; agoMs?: number }) =>
    sync({}, viewOf(exited('main', 1, { attempt, finishedAtMs: f.clock.wallMs() - agoMs })));
  const restarts = (attempt: number) => ({
    waiting: undefined,
    calls: [prepare, call('start', 'main', attempt)],
    events: [],
  });
  const waits = (seconds: number, resyncMs: number) => ({
    outcome: { resyncMs },
    waiting: {
      reason: 'CrashLoopBackOff',
      message: `back-off ${seconds}s restarting failed container=main pod=web_shop(web-uid)`,
    },
    calls: [],
  });
  const events = [warningEvent('BackOff', /^Back-off restarting failed container/)];
  return checkCases(t, run, [
    [{ attempt: 0 }, restarts(1)],
    [{ attempt: 1 }, { ...waits(10, 10_000), events }],
    [
      { attempt: 1, agoMs: 1000 },
      { ...waits(10, 9000), events: [] },
    ],
    [{ attempt: 1, agoMs: 10_000 }, restarts(2)],
    [{ attempt: 2 }, { ...waits(20, 20_000), events }],
    [{ attempt: 2, agoMs: -20_001 }, restarts(3), 'a clock that was set back does not prolong the back-off'],
  ]);
});

t.test('a plan does not repeat what a pod has already done', (t) => {
  const startsOf = ([sketch, ...containers]: [PodSketch, ...ContainerView[]]) => {
    const { starts, finished } = planPod({
      pod: podWith({ restartPolicy: 'Always', ...sketch }),
      view: viewOf(...containers),
      backoff: createRestartBackoff(),
      nowMs: 0,
      healthOf: () => ({ started: true, failure: undefined }),
    });
    return finished || starts.map(({ container, attempt }) => `${container.name} ${attempt}`);
  };
  const init = { initContainers: [{ name: 'init' }] };
  const two = { containers: [{ name: 'main' }, { name: 'second' }] };
  const counts = {
    containerStatuses: [{ name: 'main', containerID: 'x', restartCount: 9 }],
    initContainerStatuses: [{ name: 'init', containerID: 'x', restartCount: 4 }],
  };
  const debugged = {
    ephemeralContainers: [{ name: 'ran' }, { name: 'created' }],
    status: { ephemeralContainerStatuses: [{ name: 'ran', containerID: 'x' }, { name: 'created' }] },
  };
  return checkCases(t, startsOf, [
    [[{ ...init, ...two }, running()], ['second 0'], "the runtime has lost an init container's record"],
    [
      [{ initContainers: [sidecar] }, exited('sidecar', 1), exited('main', 1)],
      ['sidecar 1', 'main 1'],
      'a sidecar restarts first',
    ],
    [[init, running('init', { sandboxId: 'old' })], ['init 1'], 'an init container of an old sandbox'],
    [[{}, running('main', { sandboxId: 'old' })], ['main 1'], 'a container of an old sandbox'],
    [[{ ...two, restartPolicy: 'Never' }, exited('main', 0)], ['second 0'], 'one container is done'],
    [[{ ...init, status: counts }], ['init 5'], 'attempts continue from the status'],
    [
      [debugged, running(), running('created', { state: 'CONTAINER_CREATED' })],
      ['created 0'],
      'an ephemeral container runs once',
    ],
  ]);
});

t.test('cleanup keeps two attempts of a container, and the files of a pod with mounts', async (t) => {
  const f = new Fixture(t);
  const uids = ['web-uid', 'orphan', 'mounted'];
  const choosing = (name: string) => (isChosen: (uid: string) => boolean) =>
    f.spy(name)([...uids, 'foreign'].filter(isChosen));
  const sandboxes = ['unused', 'box', 'newest'].map((id, attempt) => ({ ...sandbox, id, attempt, ready: false }));
  const cleanup = createPodCleanup(
    fake({
      runtime: runtimeOf(f, {
        sandboxes,
        containers: [running(), ...[1, 2, 3].map((attempt) => exited('main', 1, { attempt }))],
      }),
      directories: { uids: () => uids, remove: f.spy('remove files') },
      csi: { tearDownOrphans: () => new Set(['mounted']) },
      devices: { release: choosing('release devices') },
      claims: { release: f.spy('release claims'), releaseOrphans: choosing('release claims') },
      replicas: { saveLogs: choosing('save logs'), ...f.spies('removeUnwanted') },
      logs: {
        removeContainer: f.spy('remove log'),
        removePod: f.spy('remove logs'),
        removeOrphans: choosing('remove logs'),
      },
    }),
  );
  const removeSandbox = (id: string) => call('removePodSandbox', { pod_sandbox_id: id });
  await cleanup.removeDeadContainers(podWith());
  checkFields(t, f.takeCalls(), [
    call('removeContainer', { container_id: 'main-1' }),
    call('remove log', { uid: 'web-uid' }, { id: 'main-1' }),
    removeSandbox('unused'),
  ]);
  await cleanup.releaseDevices(podWith());
  checkFields(t, f.takeCalls(), [call('release devices', ['web-uid']), call('release claims', 'web-uid')]);
  await cleanup.removePod(podWith());
  checkFields(t, f.takeCalls(), [
    ...['newest', 'box', 'unused'].map(removeSandbox),
    call('save logs', ['web-uid']),
    call('remove logs', { uid: 'web-uid' }),
    call('remove files', 'web-uid'),
  ]);
  // The pod `foreign` has no directory here, so its logs belong to another kubelet.
  await cleanup.removeOrphanedFiles((uid) => uid !== 'web-uid');
  checkFields(t, f.takeCalls(), [
    call('release devices', ['orphan', 'mounted', 'foreign']),
    call('release claims', ['orphan', 'mounted', 'foreign']),
    call('save logs', ['orphan', 'mounted']),
    call('remove logs', ['orphan', 'mounted']),
    call('remove files', 'orphan'),
    call('removeUnwanted'),
  ]);
});

/** The workers take 1 s to terminate a deleted pod. */
function startDispatcher(f: Fixture, items: object[] = []) {
  const client = createMemoryServer({ clock: f.clock, keepsManagers: false }).client();
  const createWorker = f.spy('createWorker', (pod: Pod) => {
    const life = new EventEmitter();
    const recorded =
      (name: string, effect = '') =>
      () => {
        f.spy(name)(pod.metadata.uid);
        life.emit(effect);
      };
    return {
      identity: pod.metadata.name,
      probeCounts: [{ count: 1 }],
      run: () => once(life, 'end'),
      terminated: once(life, 'terminated'),
      update: ({ metadata }: Pod) =>
        metadata.deletionTimestamp && f.clock.after(1000, recorded('terminated', 'terminated')),
      wake: recorded('wake'),
      kill: recorded('kill'),
      checkVolumes: recorded('checkVolumes'),
      forget: recorded('forget', 'end'),
      stop: recorded('stop', 'end'),
    };
  });
  const dispatcher = createPodDispatcher(
    fake({
      ...f.context,
      ...f.spies('mirrorChanged'),
      client,
      createWorker,
      statuses: { forget: f.spy('forget status') },
      metrics: { timeRelist: (relist) => relist() },
      cleanup: { removeOrphanedFiles: (isOrphan) => f.spy('remove files')(['old-uid', 'web-uid'].filter(isOrphan)) },
      runtime: {
        ...f.spies('stopContainer', 'stopPodSandbox'),
        removePodSandbox: f.spy('removePodSandbox', () => items.pop()),
        getContainerEvents: () => [],
        listPodSandbox: f.stub('list', () => ({ items })),
        listContainers: () => ({ containers: [{ id: 'c' }] }),
      },
    }),
  );
  dispatcher.start(f.group);
  return { dispatcher, resource: client.resource(pods) };
}

const version = (uid: string) => podWith({ metadata: { uid } });
const workerFor = (uid: string) => call('createWorker', { metadata: { uid } });

t.test('the latest version of a static pod starts after the old one has ended', async (t) => {
  const f = new Fixture(t);
  const { dispatcher } = startDispatcher(f);
  await f.clock.advance(0);
  for (const uid of ['v1', 'v1', 'v2', 'v3']) {
    dispatcher.setStaticPods([version(uid)]);
    await f.clock.advance(600);
  }
  checkFields(t, f.takeCalls('createWorker', 'terminated', 'forget'), [
    workerFor('v1'),
    call('terminated', 'v1'),
    call('forget', 'v1'),
    workerFor('v3'),
  ]);
  for (const uid of ['v1', 'v3']) await dispatcher.kill(version(uid), eviction);
  await dispatcher.close();
  dispatcher.setStaticPods([version('v4')]);
  await f.clock.advance(2000);
  checkFields(t, f.takeCalls('kill', 'stop', 'createWorker'), [call('kill', 'v3'), call('stop', 'v3')]);
});

t.test('a mirror pod gets no worker, and a pod from the API server cannot pass for a static pod', async (t) => {
  const f = new Fixture(t);
  const { dispatcher, resource } = startDispatcher(f);
  const takeCalls = () =>
    f.clock.advance(0).then(() => f.takeCalls('createWorker', 'wake', 'forget', 'forget status', 'mirrorChanged'));
  const create = (name: string, metadata: object) =>
    resource.create(podWith({ name, nodeName: 'node-1', metadata: { ...metadata, namespace: 'default' } }));
  const remove = (name: string) => resource.delete({ namespace: 'default', name }, { gracePeriodSeconds: 0 });
  await f.clock.advance(0);
  dispatcher.setStaticPods([version('v1')]);
  checkFields(t, await takeCalls(), [call('mirrorChanged'), workerFor('v1')]);
  await create('mirror', { annotations: { [mirrorPodAnnotation]: 'v1' } });
  checkFields(t, await takeCalls(), [call('wake', 'v1'), call('mirrorChanged')]);
  const { uid } = (await create('forged', staticPod.metadata)).metadata;
  const forged = { metadata: { name: 'forged', annotations: { 'kubernetes.io/config.source': 'api' } } };
  checkFields(t, await takeCalls(), [call('createWorker', forged)]);
  checkFields(t, dispatcher.list(), [forged, named('web')]);
  checkFields(t, [dispatcher.staticPods(), dispatcher.mirrorPods()], [[named('web')], [named('mirror')]]);
  t.strictSame(dispatcher.probeCounts(), [
    { count: 1, pod: 'web' },
    { count: 1, pod: 'forged' },
  ]);
  await remove('mirror');
  checkFields(
    t,
    await takeCalls(),
    [call('forget status', 'v1'), call('mirrorChanged')],
    'the next mirror pod gets the full status',
  );
  await remove('forged');
  checkFields(t, await takeCalls(), [call('forget', uid), call('forget status', uid)]);
});

t.test('an orphaned pod gets its grace period, and keeps its files until it has stopped', async (t) => {
  const f = new Fixture(t);
  const annotations = { [graceSecondsAnnotation]: '45' };
  f.failNext('stopContainer');
  const { dispatcher } = startDispatcher(
    f,
    ['web', 'old'].map((name) => ({ id: name, metadata: podIdentityOf(podWith({ name })), annotations })),
  );
  dispatcher.setStaticPods([podWith()]);
  await f.clock.advance(0);
  f.holdNext('stopContainer', 25_000);
  await f.clock.advance(39_000);
  checkFields(t, f.takeCalls('stopContainer', 'stopPodSandbox', 'removePodSandbox'), [
    callAt(0, 'stopContainer', { timeout: 45 }),
    callAt(10_000, 'stopContainer', { timeout: 45 }),
    callAt(35_000, 'stopPodSandbox', { pod_sandbox_id: 'old' }),
    callAt(35_000, 'removePodSandbox', { pod_sandbox_id: 'old' }),
  ]);
  t.strictSame(
    f.takeCalls('remove files').flatMap(({ args }) => args[0]),
    [],
  );
  await f.clock.advance(1000);
  checkFields(t, f.takeCalls('remove files'), [call('remove files', ['old-uid'])]);
  f.takeCalls();
  f.failNext('list');
  await f.clock.advance(10_000);
  checkFields(t, f.takeCalls(), [call('checkVolumes', 'web-uid')], 'while the runtime is down, no files are removed');
});
