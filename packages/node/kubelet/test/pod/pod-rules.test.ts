/**
 * Tests the pure functions that manage a pod: `planPod`, the restart back-off, `computePodPhase` and `expandVariables`.
 */
import t from 'tap';
import type { Container, ContainerStatus, Pod, PodSpec } from '@flotilla/api';
import {
  createRestartBackoff,
  expandVariables,
  computePodPhase,
  planPod,
  type ContainerView,
  type PodPlan,
  type PodView,
} from '@flotilla/kubelet';

const nowMs = 1_000_000;

function pod(spec: Partial<PodSpec> = {}): Pod {
  const containers: Container[] = [{ name: 'main', image: 'none' }];
  const metadata = { name: 'pod', namespace: 'default', uid: 'uid' };
  return { apiVersion: 'v1', kind: 'Pod', metadata, spec: { restartPolicy: 'Always', containers, ...spec } as PodSpec };
}

function container(name: string, more: Partial<ContainerView> = {}): ContainerView {
  return {
    id: `${name}-${more.attempt ?? 0}`,
    name,
    attempt: 0,
    sandboxId: 'sandbox',
    imageRef: '',
    state: 'CONTAINER_RUNNING',
    startedAtMs: nowMs - 1000,
    finishedAtMs: nowMs,
    exitCode: 0,
    reason: '',
    message: '',
    logPath: '',
    ...more,
  };
}

const exited = (exitCode: number): Partial<ContainerView> => ({ state: 'CONTAINER_EXITED', exitCode });
const ready = [{ id: 'sandbox', attempt: 0, ready: true, address: '127.1.0.1', addresses: ['127.1.0.1'] }];

function view(...containers: ContainerView[]): PodView {
  return { sandboxes: ready, containers };
}

function plan(of: Pod, seen: PodView, more: { started?: boolean; failure?: 'Liveness' } = {}): PodPlan {
  const health = { started: more.started ?? true, failure: more.failure };
  return planPod({ pod: of, view: seen, backoff: createRestartBackoff(), healthOf: () => health, nowMs });
}

const started = ({ starts }: PodPlan): string[] =>
  starts.map(({ container: { name }, attempt }) => `${name} ${attempt}`);

t.test('planPod creates a sandbox and starts the containers of a new pod', (t) => {
  const first = plan(pod(), { sandboxes: [], containers: [] });
  t.equal(first.newSandbox, 0);
  t.same(started(first), ['main 0']);
  t.end();
});

t.test('planPod plans no action for a pod whose containers are running', (t) => {
  const { newSandbox, starts, stops, finished } = plan(pod(), view(container('main')));
  t.strictSame(
    { newSandbox, starts, stops, finished },
    { newSandbox: undefined, starts: [], stops: [], finished: false },
  );
  t.end();
});

t.test('planPod restarts an exited container or finishes the pod according to restartPolicy and the exit code', (t) => {
  const cases: readonly (readonly [string, number, string])[] = [
    ['Always', 0, 'restart'],
    ['Always', 1, 'restart'],
    ['OnFailure', 0, 'over'],
    ['OnFailure', 1, 'restart'],
    ['Never', 0, 'over'],
    ['Never', 1, 'over'],
  ];
  for (const [restartPolicy, exitCode, outcome] of cases) {
    const result = plan(pod({ restartPolicy }), view(container('main', exited(exitCode))));
    t.equal(result.finished ? 'over' : 'restart', outcome, `${restartPolicy} ${exitCode}`);
    t.same(started(result), outcome === 'over' ? [] : ['main 1']);
  }
  t.end();
});

t.test("a container's own restartPolicy and restartPolicyRules override the pod's restartPolicy", (t) => {
  const rules = [{ action: 'Restart', exitCodes: { operator: 'In', values: [42] } }];
  const own = { name: 'main', image: 'none', restartPolicy: 'Never', restartPolicyRules: rules };
  const stubborn = pod({ containers: [own] } as Partial<PodSpec>);
  t.same(started(plan(stubborn, view(container('main', exited(42))))), ['main 1']);
  t.ok(plan(stubborn, view(container('main', exited(1)))).finished);
  const others = [{ action: 'Restart', exitCodes: { operator: 'NotIn', values: [42] } }];
  const reversed = pod({ containers: [{ ...own, restartPolicyRules: others }] } as Partial<PodSpec>);
  t.ok(plan(reversed, view(container('main', exited(42)))).finished);
  t.same(started(plan(reversed, view(container('main', exited(1))))), ['main 1']);
  const lively = pod({
    restartPolicy: 'Never',
    containers: [{ name: 'main', image: 'none', restartPolicy: 'Always' }],
  });
  t.same(started(plan(lively, view(container('main', exited(0))))), ['main 1']);
  t.end();
});

t.test('planPod starts an ephemeral container once, and only when its target container is running', (t) => {
  const added = { name: 'debugger', image: 'tools', targetContainerName: 'main' };
  const looked = pod({ ephemeralContainers: [added] } as Partial<PodSpec>);
  t.same(started(plan(looked, { sandboxes: [], containers: [] })), ['main 0']);
  const { starts } = plan(looked, view(container('main')));
  t.match(starts, [{ container: added, attempt: 0, targetId: 'main-0' }]);
  t.same(plan(looked, view(container('main'), container('debugger', exited(1)))).starts, []);
  t.end();
});

t.test('planPod replaces a container whose image differs from the pod spec', (t) => {
  const old = container('main', { createdFrom: { image: 'older', resources: {} } });
  t.match(plan(pod(), view(old)).stops, [{ view: old, why: 'Image' }]);
  t.end();
});

t.test('planPod lets a running init container finish although its image has changed', (t) => {
  const old = container('init', { createdFrom: { image: 'older', resources: {} } });
  t.same(plan(pod({ initContainers: [{ name: 'init', image: 'newer' }] }), view(old)).stops, []);
  t.end();
});

t.test('a new image or new resources end the restart back-off of a container', (t) => {
  const waits = [{}, { image: 'fixed' }, { resources: { limits: { memory: '1Gi' } } }].map((change) => {
    const backoff = createRestartBackoff();
    backoff.restarted({ name: 'main' }, 0);
    return backoff.waitMs({ name: 'main', ...change }, { finishedAtMs: 0, nowMs: 0 });
  });
  t.same(waits, [10_000, 0, 0]);
  t.end();
});

t.test('planPod runs init containers one at a time, and runs them again in a new sandbox', (t) => {
  const initContainers = ['one', 'two'].map((name): Container => ({ name, image: 'none' }));
  const of = pod({ initContainers });
  t.same(started(plan(of, view())), ['one 0']);
  t.same(started(plan(of, view(container('one')))), []);
  t.same(started(plan(of, view(container('one', exited(0))))), ['two 0']);
  t.same(started(plan(of, view(container('one', exited(0)), container('two', exited(1))))), ['two 1']);
  const done = view(container('one', exited(0)), container('two', exited(0)));
  t.same(started(plan(of, done)), ['main 0']);
  const lost = { ...done, sandboxes: ready.map((one) => ({ ...one, ready: false })) };
  const again = plan(of, lost);
  t.equal(again.newSandbox, 1);
  t.same(started(again), ['one 1']);
  t.end();
});

t.test(
  'planPod starts regular containers only after sidecars have started, and finishes a pod although a sidecar still runs',
  (t) => {
    const initContainers: Container[] = [{ name: 'side', image: 'none', restartPolicy: 'Always' }];
    const of = pod({ initContainers, restartPolicy: 'Never' });
    t.same(started(plan(of, view())), ['side 0']);
    t.same(started(plan(of, view(container('side')), { started: false })), []);
    t.same(started(plan(of, view(container('side')))), ['main 0']);
    t.same(started(plan(of, view(container('side', exited(0)), container('main')))), ['side 1']);
    t.equal(plan(of, view(container('side'), container('main', exited(0)))).finished, true);
    t.end();
  },
);

t.test('planPod restarts a regular container even while its sidecar is down', (t) => {
  const initContainers: Container[] = [{ name: 'side', image: 'none', restartPolicy: 'Always' }];
  const containers: Container[] = ['main', 'other'].map((name) => ({ name, image: 'none' }));
  const of = pod({ initContainers, containers });
  const [side, main, other] = [
    container('side', exited(1)),
    container('main', exited(1)),
    container('other', exited(1)),
  ];
  t.same(started(plan(of, view(side, main, other))), ['side 1', 'main 1', 'other 1']);
  t.same(started(plan(of, view(container('side'), main, other), { started: false })), ['main 1', 'other 1']);
  t.same(started(plan(of, view(side, main, container('other')))), ['side 1', 'main 1']);
  t.end();
});

t.test('planPod stops a container that failed its liveness probe', (t) => {
  const result = plan(pod(), view(container('main')), { failure: 'Liveness' });
  t.match(result.stops, [{ view: { id: 'main-0' }, why: 'Liveness' }]);
  t.end();
});

t.test("planPod continues from the restart count in the pod's status if the runtime has lost the container", (t) => {
  const status: ContainerStatus = {
    name: 'main',
    image: 'none',
    imageID: '',
    containerID: 'process://lost',
    ready: false,
    restartCount: 4,
  };
  const of = { ...pod(), status: { containerStatuses: [status] } };
  t.same(started(plan(of, { sandboxes: [], containers: [] })), ['main 5']);
  t.end();
});

t.test(
  'the restart back-off grows as 0, 10, 20, 40 … 300 s, and resets once the container has run for ten minutes',
  (t) => {
    const backoff = createRestartBackoff();
    let now = 0;
    const waits: number[] = [];
    for (let i = 0; i < 8; i++) {
      const waitMs = backoff.waitMs({ name: 'main' }, { finishedAtMs: now, nowMs: now });
      waits.push(waitMs / 1000);
      now += waitMs;
      backoff.restarted({ name: 'main' }, now);
      now += 1000;
    }
    t.same(waits, [0, 10, 20, 40, 80, 160, 300, 300]);
    t.equal(
      backoff.waitMs({ name: 'main' }, { finishedAtMs: now, nowMs: now + 299_000 }),
      1000,
      'counted from the end',
    );
    t.equal(
      backoff.waitMs({ name: 'main' }, { finishedAtMs: now, nowMs: now - 3_600_000 }),
      0,
      'the clock was set back',
    );
    t.equal(backoff.waitMs({ name: 'main' }, { finishedAtMs: now + 601_000, nowMs: now + 601_000 }), 0);
    t.equal(backoff.waitMs({ name: 'other' }, { finishedAtMs: now, nowMs: now }), 0);
    t.end();
  },
);

t.test('computePodPhase derives the phase from the container states and the restartPolicy', (t) => {
  const status = (state: ContainerStatus['state'], lastState: ContainerStatus['lastState'] = {}): ContainerStatus => ({
    name: 'main',
    image: '',
    imageID: '',
    ready: false,
    restartCount: 0,
    state,
    lastState,
  });
  const running = status({ running: {} });
  const waiting = status({ waiting: {} });
  const crashing = status({ waiting: { reason: 'CrashLoopBackOff' } }, { terminated: { exitCode: 1 } });
  const ended = (exitCode: number): ContainerStatus => status({ terminated: { exitCode } });
  const phase = (restartPolicy: string, main: ContainerStatus[], terminating = false): string =>
    computePodPhase({ pod: pod({ restartPolicy }), init: [], main, terminating });
  t.equal(phase('Always', [waiting]), 'Pending');
  t.equal(phase('Always', [running, waiting]), 'Pending');
  t.equal(phase('Always', [running, ended(0)]), 'Running');
  t.equal(phase('Always', [crashing]), 'Running');
  t.equal(phase('Always', [ended(0)]), 'Running');
  t.equal(phase('OnFailure', [ended(1)]), 'Running');
  t.equal(phase('OnFailure', [ended(0)]), 'Succeeded');
  t.equal(phase('Never', [ended(0), ended(2)]), 'Failed');
  t.equal(phase('Always', [ended(143)], true), 'Failed');
  t.equal(phase('Always', [ended(0)], true), 'Succeeded');
  t.end();
});

t.test('expandVariables expands $(VAR) references as Kubernetes does', (t) => {
  const variables = new Map([
    ['A', '1'],
    ['B', '$(A)'],
  ]);
  const cases: Readonly<Record<string, string>> = {
    '$(A)': '1',
    'x$(A)$(A)y': 'x11y',
    '$$(A)': '$(A)',
    '$$$(A)': '$1',
    '$(C)': '$(C)',
    $A: '$A',
    '$(A': '$(A',
    '$(B)': '$(A)',
    '100$': '100$',
  };
  for (const [text, expected] of Object.entries(cases)) t.equal(expandVariables(text, variables), expected, text);
  t.end();
});

t.test('expandVariables takes linear time on a string with many unclosed references', (t) => {
  const unclosed = '$('.repeat(1_000_000);
  t.ok(expandVariables(`$(A)${unclosed}$$`, new Map([['A', 'a']])) === `a${unclosed}$`);
  t.end();
});
