/** Tests the status of a pod in each situation, and the patches that deliver it. */
import type { PodStatus } from '@flotilla/api';
import t from 'tap';
import { podEventRecorder } from '../../dist/pod/pod-events.js';
import type { ContainerView } from '../../dist/pod/pod-view.js';
import { computePodStatus, type PodStatusInput } from '../../dist/status/pod-status.js';
import { createStatusManager } from '../../dist/status/status-manager.js';
import { call, callAt, checkCases, checkFields } from '../support/expectations.ts';
import {
  exited,
  fake,
  fakeClient,
  podWith,
  running,
  sidecar,
  staticPod,
  type PodSketch,
  type Sketch,
  viewOf,
} from '../support/fakes.ts';
import { Fixture } from '../support/fixture.ts';

type Case = PodSketch & { readonly runs?: readonly ContainerView[]; readonly input?: Sketch<PodStatusInput> };

/** Returns a pod's status, with each condition under its type and each container under its name. */
function statusOf({ runs = [], input, ...sketch }: Case) {
  const { conditions = [], ...status } = computePodStatus(
    fake({
      pod: podWith({ restartPolicy: 'Always', ...sketch }),
      view: viewOf(...runs),
      terminating: false,
      runtimeName: 'cri',
      hostAddresses: ['192.0.2.1'],
      nowMs: 9000,
      waitingOf: () => undefined,
      isReplaced: () => false,
      isReady: () => true,
      isReadinessPending: () => false,
      isStarted: () => true,
      resourcesOf: () => ({ requests: { cpu: '1' } }),
      ...input,
    }),
  );
  const {
    initContainerStatuses: init = [],
    containerStatuses: regular = [],
    ephemeralContainerStatuses: ephemeral = [],
  } = status;
  return {
    ...status,
    ...Object.fromEntries(conditions.map((one) => [one.type, one])),
    ...Object.fromEntries([...init, ...regular, ...ephemeral].map((one) => [one.name, one])),
  };
}

const terminating = { terminating: true };
const nothing = { sandboxes: [], containers: [] };
const failure = { reason: 'Evicted', message: 'no room', isDisruption: true };
const now = '1970-01-01T00:00:09Z';
const holds = { status: 'True', lastTransitionTime: now, reason: undefined };
const disrupted = { status: 'True', reason: 'TerminationByKubelet', message: 'no room' };
const waiting = (reason: string) => ({ ready: false, state: { waiting: { reason }, terminated: undefined } });

function unready(reason: string, message?: string) {
  const condition = { status: 'False', reason, message };
  return { Ready: condition, ContainersReady: condition };
}

const waitsFor = (names: string) => unready('ContainersNotReady', `containers with unready status: [${names}]`);

t.test('a running pod reports its addresses, containers, readiness gates and resizes', (t) => {
  const createdFrom = { image: 'app:1', resources: {} };
  const readinessGates = ['a', 'b', 'c'].map((conditionType) => ({ conditionType }));
  const lastState = { terminated: { exitCode: 3 } };
  return checkCases(t, (given: Case) => statusOf({ runs: [running()], ...given }), [
    [{}, { phase: 'Running', startTime: now, qosClass: 'BestEffort' }],
    [{}, { hostIP: '192.0.2.1', hostIPs: [{ ip: '192.0.2.1' }], podIP: '10.0.0.5', podIPs: [{ ip: '10.0.0.5' }] }],
    [
      {},
      {
        PodScheduled: holds,
        PodReadyToStartContainers: holds,
        Initialized: holds,
        ContainersReady: holds,
        Ready: holds,
      },
    ],
    [{}, { main: { image: 'app:1', imageID: 'sha', containerID: 'cri://main-0', restartCount: 0, lastState: {} } }],
    [{}, { main: { started: true, ready: true, state: { running: { startedAt: '1970-01-01T00:00:01Z' } } } }],
    [{}, { main: { resources: { requests: { cpu: '1' } }, allocatedResources: { cpu: '1' } } }],
    [
      { input: { isReady: () => false, isStarted: () => false } },
      { main: { started: false, ready: false }, ...waitsFor('main') },
    ],
    [{ status: { startTime: 'earlier', qosClass: 'Guaranteed' } }, { startTime: 'earlier', qosClass: 'Guaranteed' }],
    [{ status: { containerStatuses: [{ name: 'main', lastState }] } }, { main: { lastState } }],
    [
      {
        status: {
          conditions: [
            { type: 'Initialized', status: 'False', lastTransitionTime: 'earlier' },
            { type: 'Ready', status: 'True', lastTransitionTime: 'earlier' },
          ],
        },
      },
      { Initialized: holds, Ready: { lastTransitionTime: 'earlier' } },
    ],
    [
      { readinessGates, status: { conditions: [{ type: 'b', status: 'True' }] } },
      {
        ContainersReady: holds,
        Ready: { status: 'False', reason: 'ReadinessGatesNotReady', message: /gate "a"[^"]*gate "c"/ },
      },
    ],
    [
      {
        runs: [
          running('main', { state: 'CONTAINER_CREATED', attempt: 2 }),
          running('main', { attempt: 1, createdFrom: { image: 'old', resources: {} } }),
          exited('main', 1, { message: 'bye' }),
        ],
      },
      {
        main: {
          image: 'old',
          containerID: 'cri://main-1',
          restartCount: 1,
          lastState: { terminated: { exitCode: 1, message: 'bye' } },
        },
      },
      'a restarted container reports the attempt that runs, and the one before it',
    ],
    [
      { main: { volumeMounts: [{ name: 'a', readOnly: true }, { name: 'b' }] } },
      {
        main: {
          volumeMounts: [
            { name: 'a', recursiveReadOnly: 'Disabled' },
            { name: 'b', recursiveReadOnly: undefined },
          ],
        },
      },
    ],
    [
      { input: { resize: { type: 'PodResizePending', reason: 'Deferred' } } },
      { PodResizePending: { status: 'True', reason: 'Deferred' } },
    ],
    [{ initContainers: [sidecar] }, waitsFor('sidecar')],
    [
      { ephemeralContainers: [{ name: 'a' }, { name: 'b' }], runs: [running(), running('a')] },
      { Ready: holds, a: { containerID: 'cri://a-0', ready: false }, b: waiting('ContainerCreating') },
      'ephemeral containers do not affect readiness',
    ],
    [
      { input: { ...terminating, failure }, status: { phase: 'Running' } },
      { phase: 'Running', Ready: { status: 'False' }, DisruptionTarget: disrupted },
    ],
    [{ docker: { healthcheck: {} }, runs: [] }, { ImageHasHealthcheck: undefined }],
    [
      { docker: { healthcheck: {} }, runs: [running('main', { createdFrom })] },
      { ImageHasHealthcheck: { status: 'False' } },
    ],
    [
      {
        docker: { healthcheck: {} },
        runs: [running('main', { createdFrom: { ...createdFrom, probes: { startupProbe: {} } } })],
      },
      { ImageHasHealthcheck: { status: 'True' } },
    ],
  ]);
});

t.test('a pod whose container has exited reports a restart or its end', (t) => {
  const exit = {
    terminated: {
      containerID: 'cri://main-0',
      exitCode: 1,
      startedAt: '1970-01-01T00:00:01Z',
      finishedAt: '1970-01-01T00:00:02Z',
    },
  };
  const backingOff = { waitingOf: () => ({ reason: 'CrashLoopBackOff' }) };
  const lost = { name: 'main', ready: true, state: { terminated: { exitCode: 1 } } };
  return checkCases(t, (given: Case) => statusOf({ runs: [exited('main', 1)], ...given }), [
    [{}, { phase: 'Running', main: { started: false, ready: false, state: exit }, ...waitsFor('main') }],
    [{ input: backingOff }, { phase: 'Running', main: { ...waiting('CrashLoopBackOff'), lastState: exit } }],
    [{ input: { isReplaced: () => true } }, { main: { ...waiting('ContainerCreating'), lastState: exit } }],
    [
      { metadata: { deletionTimestamp: 'now' }, input: { ...terminating, ...backingOff } },
      { phase: 'Failed', main: { state: exit }, ...unready('PodFailed') },
    ],
    [
      { runs: [exited('main', 0)], input: { ...terminating, isReplaced: () => true } },
      { phase: 'Succeeded', Initialized: { status: 'True', reason: 'PodCompleted' }, ...unready('PodCompleted') },
    ],
    [
      { input: { ...terminating, failure } },
      { phase: 'Failed', reason: 'Evicted', message: 'no room', DisruptionTarget: disrupted },
    ],
    [
      { status: { phase: 'Succeeded', reason: 'Old' }, input: { failure: { reason: 'New' } } },
      { phase: 'Succeeded', reason: 'Old' },
    ],
    [
      { input: { view: nothing }, status: { podIPs: [{ ip: '10.0.0.5' }], containerStatuses: [lost] } },
      {
        podIP: '10.0.0.5',
        main: { ...lost, ready: false },
        PodReadyToStartContainers: { status: 'False', reason: 'PodSandboxNotReady' },
      },
      'an exit that the runtime has lost is kept',
    ],
  ]);
});

t.test('an initializing pod reports the containers that it waits for', (t) => {
  const initializing = waiting('PodInitializing');
  const unknown = { state: { terminated: { exitCode: 137, reason: 'ContainerStatusUnknown' } } };
  const incomplete = {
    status: 'False',
    reason: 'ContainersNotInitialized',
    message: /incomplete status: \[init sidecar\]/,
  };
  return checkCases(t, (given: Case) => statusOf({ initContainers: [{ name: 'init' }, sidecar], ...given }), [
    [{}, { phase: 'Pending', Initialized: incomplete, ...waitsFor('sidecar main') }],
    [{}, { init: initializing, sidecar: initializing, main: initializing }],
    [
      { initContainers: [], status: { containerStatuses: [{ name: 'main', restartCount: 3 }] } },
      { Initialized: holds, main: { ...waiting('ContainerCreating'), restartCount: 3 } },
    ],
    [
      { input: { ...terminating, view: nothing, failure: { reason: 'OutOfcpu' } } },
      { phase: 'Failed', reason: 'OutOfcpu', init: undefined, main: undefined, DisruptionTarget: undefined },
    ],
    [{ input: terminating }, { phase: 'Failed', init: unknown, sidecar: initializing, main: initializing }],
    [{ input: terminating, status: { initContainerStatuses: [{ ready: true }] } }, { main: unknown }],
    [
      { runs: [exited('init', 0), running('sidecar')] },
      { phase: 'Pending', Initialized: holds, init: { ready: true }, sidecar: { ready: true }, ...waitsFor('main') },
    ],
  ]);
});

t.test('the phase depends on all containers', (t) => {
  const phaseOf = (given: Case) =>
    statusOf({ containers: [{ name: 'a' }, { name: 'b' }], restartPolicy: 'OnFailure', ...given }).phase;
  const init = { initContainers: [{ name: 'i' }, { name: 'j' }], runs: [exited('i', 1)] };
  const runs = [exited('sidecar', 137), exited('a', 0), exited('b', 0)];
  return checkCases(t, phaseOf, [
    [{ runs: [running('a')] }, 'Pending', 'one has not started'],
    [{ runs: [exited('a', 0), exited('b', 1)] }, 'Running', 'one will restart'],
    [{ runs: [exited('a', 0), exited('b', 1)], restartPolicy: 'Never' }, 'Failed', 'one has failed'],
    [{ runs: [exited('a', 0)], input: terminating }, 'Failed', 'one never ran'],
    [init, 'Pending', 'an init container will restart'],
    [{ ...init, restartPolicy: 'Never' }, 'Failed', 'an init container has failed'],
    [{ initContainers: [sidecar], runs, input: terminating }, 'Succeeded', 'only a sidecar was killed'],
  ]);
});

const ready = { type: 'Ready', status: 'True' };

/** The API server has the pod `web`, and answers each patch with version 5, in which the pod has failed. */
function openStatuses(f: Fixture) {
  const response = podWith({ metadata: { resourceVersion: '5' }, status: { phase: 'Failed' } });
  const statuses = createStatusManager({ ...f.context, client: fakeClient(f, { 'Pod/shop/web': response }) });
  statuses.start(f.group);
  const podAt = (resourceVersion: string, sketch: PodSketch = {}) =>
    podWith({
      status: { phase: 'Running', conditions: [ready, { type: 'Foreign' }] },
      ...sketch,
      metadata: { resourceVersion, ...sketch.metadata },
    });
  const deliver = ([status, sketch]: [Sketch<PodStatus>, PodSketch?]) => {
    statuses.set(podAt('5', sketch), fake(status));
    return statuses.delivered(podAt('5', sketch), f.signal);
  };
  return { statuses, podAt, deliver };
}

t.test("a status is patched with only its changes, and only onto the pod's UID", async (t) => {
  const f = new Fixture(t);
  const { statuses, podAt, deliver } = openStatuses(f);
  const patchesOf = (given: Parameters<typeof deliver>[0]) => deliver(given).then(() => f.takeCalls());
  const patch = (status: object, metadata = { uid: 'web-uid' }) => {
    const body = { metadata, status: { phase: undefined, conditions: undefined, ...status } };
    return [
      call(
        'patch Pod',
        { namespace: 'shop' },
        { type: 'application/strategic-merge-patch+json', body },
        { subresource: 'status' },
      ),
    ];
  };
  const replace = { $patch: 'replace' };
  const resizing = [{ type: 'PodResizePending' }, { type: 'PodResizeInProgress' }];
  await checkCases(t, patchesOf, [
    [
      [{ podIPs: [{ ip: 'a' }], hostIPs: [{ ip: 'b' }] }],
      patch({ podIPs: [replace, { ip: 'a' }], hostIPs: [replace, { ip: 'b' }] }),
    ],
    [[{ phase: undefined }], patch({ phase: null })],
    [
      [{ conditions: [{ ...ready, status: 'False' }] }],
      patch({ conditions: [{ status: 'False', reason: null, message: null }] }),
    ],
    [[{ conditions: [{ ...ready, reason: 'New' }] }], patch({ conditions: [{ reason: 'New' }] })],
    [[{ conditions: [{ ...ready, message: 'new' }] }], patch({ conditions: [{ message: 'new' }] })],
    [[{ conditions: [{ ...ready, observedGeneration: 2 }] }], patch({ conditions: [{ observedGeneration: 2 }] })],
    [[{ conditions: [ready, { type: 'New', status: 'True' }] }], patch({ conditions: [ready, { type: 'New' }] })],
    [
      [{ conditions: [] }, { status: { conditions: resizing } }],
      patch({ conditions: resizing.map((one) => ({ ...one, $patch: 'delete' })) }),
    ],
    [
      [{ phase: 'Pending' }, staticPod],
      [{ args: { 1: { body: { metadata: undefined } } } }],
      'a mirror pod has another UID',
    ],
    [[{ phase: 'Pending' }, { name: 'gone' }], patch({ phase: 'Pending' }, { uid: 'gone-uid' }), 'NotFound is final'],
    [[{ phase: 'Running', reason: undefined, conditions: [ready] }], []],
  ]);
  const phases = ['4', '5'].map((version) => statuses.newest(podAt(version)).status?.phase);
  t.strictSame(phases, ['Failed', 'Running'], "the API server's response replaces only an older pod");
});

t.test('a status counts as delivered once the latest one is written, or its pod is forgotten', async (t) => {
  const f = new Fixture(t);
  const { statuses, deliver } = openStatuses(f);
  const patchAt = (atMs: number, phase: string) =>
    callAt(atMs, 'patch Pod', { name: 'web' }, { body: { status: { phase } } });
  f.holdNext('patch Pod', 1000);
  f.clock.after(500, () => void deliver([{ phase: 'Succeeded' }]));
  const delivered = deliver([{ phase: 'Pending' }]).then(() => f.takeCalls());
  await f.clock.advance(1000);
  checkFields(t, await delivered, [patchAt(0, 'Pending'), patchAt(1000, 'Succeeded')]);
  t.equal(await f.durationOf(statuses.delivered(podWith(), f.signal), 1000), 0);
  f.holdNext('patch Pod', 1000);
  f.clock.after(500, () => statuses.forget('web-uid'));
  t.equal(await f.durationOf(deliver([{ phase: 'Pending' }]), 1000), 500);
});

t.test("only the node's own failures get an explanation of their system error", (t) => {
  const f = new Fixture(t);
  const message = 'EMFILE: too many open files, open';
  const record = (reason: string) => {
    podEventRecorder(fake(f.spies('record')))(podWith(), { type: 'Warning', reason, message });
    return f.takeCalls()[0]?.args[1];
  };
  const explained = { message: /^EMFILE: .*raise `ulimit -Hn`/ };
  return checkCases(t, record, [
    ['Failed', explained],
    ['FailedCreatePodSandBox', explained],
    ['FailedMount', explained],
    ['Unhealthy', { message }],
  ]);
});
