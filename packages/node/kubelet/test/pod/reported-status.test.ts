/** Tests the complete status of a pod in each situation, and the patches that deliver it. */
import type { PodStatus } from '@flotilla/api';
import { podEventRecorder } from '../../dist/pod/pod-events.js';
import type { ContainerView } from '../../dist/pod/pod-view.js';
import { computePodStatus, type PodStatusInput } from '../../dist/status/pod-status.js';
import { createStatusManager } from '../../dist/status/status-manager.js';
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
import { transcriptTests } from '../support/transcript.ts';

const test = transcriptTests(import.meta.url);

type Case = PodSketch & { readonly runs?: readonly ContainerView[]; readonly input?: Sketch<PodStatusInput> };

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
  return {
    ...status,
    ...Object.fromEntries(
      conditions.map((one) => [
        one.type,
        [one.status, one.lastTransitionTime, one.reason, one.message].filter(Boolean).join(' '),
      ]),
    ),
  };
}

const terminating = { terminating: true };
const nothing = { sandboxes: [], containers: [] };
const failure = { reason: 'Evicted', message: 'no room', isDisruption: true };

test('a running pod reports its containers, readiness gates and resizes', (s) =>
  s.variants((given: Case) => statusOf({ runs: [running()], ...given }), {
    ready: {},
    starting: { input: { isReady: () => false, isStarted: () => false } },
    'reported before': {
      status: {
        startTime: 'earlier',
        qosClass: 'Guaranteed',
        conditions: [
          { type: 'Initialized', status: 'False' },
          { type: 'Ready', status: 'True', lastTransitionTime: 'earlier' },
        ],
        containerStatuses: [{ name: 'main', lastState: { terminated: { exitCode: 3 } } }],
      },
    },
    gated: {
      readinessGates: ['a', 'b', 'c'].map((conditionType) => ({ conditionType })),
      status: { conditions: [{ type: 'b', status: 'True' }] },
    },
    restarted: {
      runs: [
        running('main', { state: 'CONTAINER_CREATED', attempt: 2 }),
        running('main', { attempt: 1, createdFrom: { image: 'old', resources: {} } }),
        exited('main', 1, { message: 'bye' }),
      ],
    },
    mounts: { main: { volumeMounts: [{ name: 'a', readOnly: true }, { name: 'b' }] } },
    resizing: { input: { resize: { type: 'PodResizePending', reason: 'Deferred' } } },
    debugged: {
      ephemeralContainers: [{ name: 'a' }, { name: 'b' }],
      initContainers: [sidecar],
      runs: [running(), running('a')],
    },
    'being evicted': { input: { ...terminating, failure }, status: { phase: 'Running' } },
    'image without a health check': {
      docker: { healthcheck: {} },
      runs: [running('main', { createdFrom: { image: 'app:1', resources: {} } })],
    },
    'image with a health check': {
      docker: { healthcheck: {} },
      runs: [running('main', { createdFrom: { image: 'app:1', resources: {}, probes: { startupProbe: {} } } })],
    },
  }));

test('a pod whose container has exited reports a restart or its end', (s) =>
  s.variants((given: Case) => statusOf({ runs: [exited('main', 1)], ...given }), {
    'due to restart': {},
    'backing off': { input: { waitingOf: () => ({ reason: 'CrashLoopBackOff' }) } },
    replaced: { input: { isReplaced: () => true } },
    deleted: {
      metadata: { deletionTimestamp: 'now' },
      input: { ...terminating, waitingOf: () => ({ reason: 'CrashLoopBackOff' }) },
    },
    succeeded: { runs: [exited('main', 0)], input: { ...terminating, isReplaced: () => true } },
    evicted: { input: { ...terminating, failure } },
    'final already': { status: { phase: 'Succeeded', reason: 'Old' }, input: { failure: { reason: 'New' } } },
    'lost by the runtime': {
      input: { view: nothing },
      status: {
        podIPs: [{ ip: '10.0.0.5' }],
        containerStatuses: [{ name: 'main', ready: true, state: { terminated: { exitCode: 1 } } }],
      },
    },
  }));

test('an initializing pod reports the containers that it waits for', (s) =>
  s.variants((given: Case) => statusOf({ initContainers: [{ name: 'init' }, sidecar], ...given }), {
    new: {},
    'no init containers': {
      initContainers: [],
      docker: { healthcheck: {} },
      status: { containerStatuses: [{ name: 'main', restartCount: 3 }] },
    },
    rejected: { input: { ...terminating, view: nothing, failure: { reason: 'OutOfcpu' } } },
    deleted: { input: terminating },
    'deleted after its initialization': {
      input: terminating,
      status: { initContainerStatuses: [{}, {}, { ready: true }] },
    },
    initialized: { runs: [exited('init', 0), running('sidecar')] },
  }));

test('the phase depends on all containers', (s) =>
  s.table(
    (given: Case) =>
      statusOf({ containers: [{ name: 'a' }, { name: 'b' }], restartPolicy: 'OnFailure', ...given }).phase,
    {
      'one has not started': { runs: [running('a')] },
      'one will restart': { runs: [exited('a', 0), exited('b', 1)] },
      'one has failed': { restartPolicy: 'Never', runs: [exited('a', 0), exited('b', 1)] },
      'one never ran': { runs: [exited('a', 0)], input: terminating },
      'init will restart': { initContainers: [{ name: 'i' }], runs: [exited('i', 1)] },
      'init has failed': {
        restartPolicy: 'Never',
        initContainers: [{ name: 'i' }, { name: 'j' }],
        runs: [exited('i', 1)],
      },
      'only a sidecar was killed': {
        initContainers: [sidecar],
        runs: [exited('sidecar', 137), exited('a', 0), exited('b', 0)],
        input: terminating,
      },
    },
  ));

test('a status is patched with only its changes', async (s) => {
  const response = podWith({ metadata: { resourceVersion: '5' }, status: { phase: 'Failed' } });
  const statuses = createStatusManager({ ...s.context, client: fakeClient(s, { 'Pod/shop/web': response }) });
  statuses.start(s.group);
  const ready = { type: 'Ready', status: 'True' };
  const podAt = (resourceVersion: string, sketch: PodSketch = {}) =>
    podWith({
      status: { phase: 'Running', conditions: [ready, { type: 'Foreign' }] },
      ...sketch,
      metadata: { resourceVersion, ...sketch.metadata },
    });
  const deliver = ([status, sketch]: [Sketch<PodStatus>, PodSketch?]) => {
    statuses.set(podAt('5', sketch), fake(status));
    return statuses.delivered(podAt('5', sketch), s.signal);
  };
  await s.table(deliver, {
    addresses: [{ podIPs: [{ ip: 'a' }], hostIPs: [{ ip: 'b' }], phase: undefined }],
    ...Object.fromEntries(
      ['status', 'reason', 'message', 'observedGeneration'].map((key) => [
        key,
        [{ conditions: [{ ...ready, [key]: 'new' }] }] as [object],
      ]),
    ),
    'new condition': [{ conditions: [ready, { type: 'New', status: 'True' }] }],
    resized: [
      { conditions: [] },
      { status: { conditions: [{ type: 'PodResizePending' }, { type: 'PodResizeInProgress' }] } },
    ],
    static: [{ phase: 'Pending' }, staticPod],
    deleted: [{ phase: 'Pending' }, { name: 'gone' }],
    unchanged: [{ phase: 'Running', reason: undefined, conditions: [ready] }],
  });
  await s.table((version: string) => statuses.newest(podAt(version)).status?.phase, ['4', '5']);
  await s.show('delivered already', () => statuses.delivered(response, s.signal));
  s.holdNext('patch Pod', 1000);
  s.clock.after(500, () => void deliver([{ phase: 'Succeeded' }]));
  await s.show('overtaken', () => deliver([{ phase: 'Pending' }]), 1000);
  s.holdNext('patch Pod', 1000);
  s.clock.after(500, () => statuses.forget('web-uid'));
  await s.show('forgotten', () => deliver([{ phase: 'Pending' }]), 1000);
});

test("only the node's own failures get an explanation of their system error", (s) => {
  const record = podEventRecorder(
    fake({
      record: ({ apiVersion, kind }, { reason, message }) => s.note(`${apiVersion} ${kind} ${reason}: ${message}`),
    }),
  );
  for (const reason of ['Failed', 'FailedCreatePodSandBox', 'FailedMount', 'Unhealthy'])
    record(podWith(), { type: 'Warning', reason, message: 'EMFILE: too many open files, open' });
});
