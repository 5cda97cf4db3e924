/** Tests the status that the kubelet computes. The expected values are those of Kubernetes' kubelet. */
import { type Container, type Pod, type PodStatus, findCondition } from '@flotilla/api';
import type { ContainerView } from '@flotilla/kubelet';
import t from 'tap';
import { type PodStatusInput, computePodStatus } from '../../dist/status/pod-status.js';

const resources = { requests: { memory: '1Mi' } };
const volumeMounts = [{ name: 'data', mountPath: '/data', readOnly: true }];
const main: Container = { name: 'main', resources, volumeMounts };
const initContainers: Readonly<Record<string, Container>> = {
  init: { name: 'init' },
  sidecar: { name: 'sidecar', restartPolicy: 'Always' },
};

/** Returns the status of an `OnFailure` pod. A container's state is its exit code, `running`, or `absent`. */
function statusOf(
  states: Readonly<Record<string, number | 'running' | 'absent'>>,
  more: Partial<PodStatusInput> = {},
  old: PodStatus = {},
): PodStatus {
  const spec = {
    restartPolicy: 'OnFailure',
    containers: [main],
    initContainers: Object.keys(states).flatMap((name) => initContainers[name] ?? []),
  };
  const containers = Object.entries(states)
    .filter(([, state]) => state !== 'absent')
    .map(([name, state]): ContainerView => ({
      id: name,
      name,
      attempt: 0,
      sandboxId: '',
      imageRef: '',
      startedAtMs: 0,
      finishedAtMs: 0,
      reason: '',
      message: '',
      logPath: '',
      state: state === 'running' ? 'CONTAINER_RUNNING' : 'CONTAINER_EXITED',
      exitCode: Number(state) || 0,
    }));
  const pod: Pod = {
    apiVersion: 'v1',
    kind: 'Pod',
    metadata: { name: 'web', generation: 7 },
    spec,
    status: { phase: 'Running', containerStatuses: [], ...old },
  };
  return computePodStatus({
    pod,
    view: { sandboxes: [], containers },
    terminating: false,
    failure: undefined,
    resize: undefined,
    runtimeName: 'test',
    hostAddresses: [],
    nowMs: 0,
    waitingOf: () => undefined,
    isReplaced: () => false,
    isReady: () => true,
    isReadinessPending: () => false,
    isStarted: () => true,
    resourcesOf: () => resources,
    ...more,
  });
}

const terminating = true;
const failure = { reason: 'DeadlineExceeded', message: 'late' };
const conditionOf = (type: string, status: PodStatus) => findCondition({ status }, type);

t.test('a container that exits with 0 because the kubelet restarts it is not reported as terminated', (t) => {
  t.hasStrict(statusOf({ main: 0 }, { isReplaced: () => true }), {
    phase: 'Running',
    containerStatuses: [
      { state: { waiting: { reason: 'ContainerCreating' } }, lastState: { terminated: { exitCode: 0 } } },
    ],
  });
  t.end();
});

t.test("a container's exit is not its state and its last state at once", (t) => {
  const waiting = statusOf({ main: 1 }, { isReplaced: () => true });
  t.strictSame(statusOf({ main: 1 }, { terminating }, waiting).containerStatuses?.[0]?.lastState, {});
  t.end();
});

t.test('a completed init container keeps its status while it runs again in a new sandbox', (t) => {
  const old = statusOf({ init: 0 });
  t.same(statusOf({ init: 'running' }, {}, old).initContainerStatuses, old.initContainerStatuses);
  t.end();
});

t.test('a pod gets its final phase only when no container runs, but is unready before that', (t) => {
  t.equal(statusOf({ sidecar: 'running', main: 0 }).phase, 'Running');
  t.equal(statusOf({ sidecar: 137, main: 0 }, { terminating }).phase, 'Succeeded');
  const stopping = statusOf({ main: 'running' }, { terminating, failure });
  t.same([stopping.phase, stopping.reason, conditionOf('Ready', stopping)?.status], ['Running', undefined, 'False']);
  t.hasStrict(statusOf({ main: 0 }, { terminating, failure }), { phase: 'Failed', ...failure });
  t.end();
});

t.test('an init container is ready once it has succeeded, and a sidecar only while it runs', (t) => {
  const states = [{ init: 'running' }, { init: 0 }, { init: 1 }, { sidecar: 'running' }, { sidecar: 0 }] as const;
  t.same(
    states.map((one) => statusOf(one).initContainerStatuses?.[0]?.ready),
    [false, true, false, true, false],
  );
  t.end();
});

t.test('a finished pod stays Initialized although its sidecar has exited', (t) => {
  t.hasStrict(conditionOf('Initialized', statusOf({ sidecar: 0, main: 1 }, { terminating })), { status: 'True' });
  t.hasStrict(conditionOf('Initialized', statusOf({ main: 0 })), { status: 'True', reason: 'PodCompleted' });
  t.end();
});

t.test('a pod that was Initialized stays so, even if its sidecar has exited and its container waits', (t) => {
  const waitingOf = (name: string) => (name === 'main' ? { reason: 'ErrImageNeverPull' } : undefined);
  t.hasStrict(conditionOf('Initialized', statusOf({ sidecar: 143, main: 137 }, { terminating, waitingOf })), {
    status: 'False',
    message: 'containers with incomplete status: [sidecar]',
  });
  const old = { conditions: [{ type: 'Initialized', status: 'True' }] };
  const status = statusOf({ sidecar: 143, main: 137 }, { terminating, waitingOf }, old);
  t.hasStrict(conditionOf('Initialized', status), { status: 'True' });
  t.end();
});

t.test('in a pod that has ended, only the containers behind an unfinished init container still wait', (t) => {
  const outcomes = (status: PodStatus) =>
    [...(status.initContainerStatuses ?? []), ...(status.containerStatuses ?? [])].map(
      ({ state }) => state?.waiting?.reason ?? state?.terminated?.exitCode,
    );
  t.same(outcomes(statusOf({}, { terminating })), [137]);
  t.same(outcomes(statusOf({ init: 0 }, { terminating }, statusOf({ init: 0 }))), [0, 137]);
  t.equal(conditionOf('Ready', statusOf({ init: 0 }, { terminating }))?.reason, 'ContainersNotReady');
  t.same(outcomes(statusOf({ init: 'absent', sidecar: 'absent' }, { terminating })), [
    137,
    'PodInitializing',
    'PodInitializing',
  ]);
  const waitingOf = () => ({ reason: 'CrashLoopBackOff' });
  t.same(outcomes(statusOf({ main: 3 }, { terminating, waitingOf, failure })), [137]);
  const pod: Pod = {
    apiVersion: 'v1',
    kind: 'Pod',
    metadata: { name: 'web', deletionTimestamp: 'now' },
    spec: { containers: [main] },
    status: { containerStatuses: [] },
  };
  t.same(outcomes(statusOf({ main: 3 }, { terminating, waitingOf, pod })), [3], 'a deleted pod shows the last exit');
  t.end();
});

t.test("a status has the mounts and resources of exited containers, and each condition's generation", (t) => {
  const status = statusOf({ main: 1 });
  t.hasStrict(status.containerStatuses, [
    {
      resources,
      allocatedResources: resources.requests,
      volumeMounts: [{ ...volumeMounts[0], recursiveReadOnly: 'Disabled' }],
    },
  ]);
  t.same(new Set(status.conditions?.map((one) => one.observedGeneration)), new Set([7]));
  t.end();
});
