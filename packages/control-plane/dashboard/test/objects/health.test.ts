/** Tests the status text, color tone and reason that the dashboard shows for objects, containers and rollouts. */
import type { ContainerStatus } from '@flotilla/api';
import { conditionsOf } from '@flotilla/api/explanations';
import t from 'tap';
import {
  assessComposeService,
  assessReplica,
  containerHealth,
  assessHealth,
  isPodRunning,
} from '../../dist/objects/health.js';
import { type RollingWorkload, assessRollout } from '../../dist/objects/rollout.js';
import { type Fields, asJson, object, pod } from '../support/objects.ts';

type Shown = readonly [tone: string, word: string, why?: string];
const shown = ([tone, word, why]: Shown): unknown => asJson({ tone, word, why });
const is = (type: string, status: string, reason?: string, message?: string) => ({ type, status, reason, message });
const having = (...conditions: readonly object[]) => ({ status: { conditions } });

function table(kind: string, cases: readonly (readonly [string, Fields, Shown])[]): void {
  void t.test(
    `assessHealth derives the severity, status text and reason that the dashboard shows for a ${kind} from its status`,
    async (t) => {
      for (const [title, fields, expected] of cases)
        t.strictSame(
          asJson(assessHealth(kind === 'Pod' ? pod('web', fields) : object(kind, fields))),
          shown(expected),
          title,
        );
    },
  );
}

const onNode = { spec: { nodeName: 'a', containers: [] } };
const inContainer = (state: object, more: object = {}) => ({
  ...onNode,
  status: { phase: 'Running', containerStatuses: [{ name: 'app', state, ...more }] },
});
const killed = { terminated: { exitCode: 137, reason: 'OOMKilled' } };
const unscheduled = having(is('PodScheduled', 'False', 'Unschedulable', '0/1 nodes are available'));
const deleted = { deletionTimestamp: '2026-01-01T00:00:00Z' };

table('Pod', [
  ['new', {}, ['waiting', 'Pending']],
  ['succeeded', { status: { phase: 'Succeeded' } }, ['done', 'Completed']],
  [
    'evicted',
    { status: { phase: 'Failed', reason: 'Evicted', message: 'low on memory' } },
    ['bad', 'Evicted', 'low on memory'],
  ],
  ['failed without a reason', { status: { phase: 'Failed', message: 'gone' } }, ['bad', 'Failed', 'gone']],
  [
    'failed in a container',
    { ...onNode, status: { ...inContainer(killed).status, phase: 'Failed' } },
    ['bad', 'OOMKilled', 'container app last exited with code 137, OOMKilled'],
  ],
  ['pending with a reason', { status: { phase: 'Pending', reason: 'Old' } }, ['waiting', 'Old']],
  ['unschedulable', unscheduled, ['waiting', 'Unschedulable', '0/1 nodes are available']],
  ['just bound', { ...unscheduled, ...onNode }, ['waiting', 'Pending']],
  [
    'crash loop',
    inContainer({ waiting: { reason: 'CrashLoopBackOff', message: 'back-off' } }, { lastState: killed }),
    ['bad', 'CrashLoopBackOff', 'container app last exited with code 137, OOMKilled'],
  ],
  [
    'crash loop without a last state',
    inContainer({ waiting: { reason: 'CrashLoopBackOff' } }),
    ['bad', 'CrashLoopBackOff'],
  ],
  [
    'no image',
    inContainer({ waiting: { reason: 'ErrImagePull', message: 'not found' } }, { lastState: killed }),
    ['bad', 'ErrImagePull', 'not found'],
  ],
  ['being created', inContainer({ waiting: { reason: 'ContainerCreating' } }), ['waiting', 'ContainerCreating']],
  ['initializing', inContainer({ waiting: { reason: 'PodInitializing' } }), ['waiting', 'PodInitializing']],
  [
    'one container has completed',
    inContainer({ terminated: { exitCode: 0, reason: 'Completed' } }),
    ['waiting', 'Not ready', 'container app last exited with code 0, Completed'],
  ],
  [
    'failed init container',
    { ...onNode, status: { initContainerStatuses: [{ name: 'init', state: { terminated: { exitCode: 1 } } }] } },
    ['bad', 'Init:ExitCode:1', 'container init last exited with code 1'],
  ],
  ['ready', having(is('Ready', 'True')), ['good', 'Running']],
  [
    'failing its probe',
    {
      ...onNode,
      status: {
        phase: 'Running',
        conditions: [is('Initialized', 'True'), is('Ready', 'False', 'X', 'unready: [app]')],
      },
    },
    ['waiting', 'Not ready', 'unready: [app]'],
  ],
  ['terminating', { metadata: deleted, ...having(is('Ready', 'True', 'X', 'fine')) }, ['waiting', 'Terminating']],
  [
    'held by finalizers',
    { metadata: { ...deleted, finalizers: ['a', 'b'] } },
    ['waiting', 'Terminating', 'it waits for the finalizer a; it waits for the finalizer b'],
  ],
]);

table('Namespace', [
  ['active', { status: { phase: 'Active' } }, ['good', 'Active']],
  ['being emptied', { metadata: deleted }, ['waiting', 'Terminating']],
  [
    'stuck',
    {
      metadata: deleted,
      ...having(
        is('NamespaceContentRemaining', 'True', '', 'Pods remain'),
        is('B', 'False', '', 'Fine'),
        is('NamespaceFinalizersRemaining', 'True', '', 'Finalizers remain'),
      ),
    },
    ['waiting', 'Terminating', 'Pods remain; Finalizers remain'],
  ],
]);

table('Node', [
  ['ready', { ...having(is('DiskPressure', 'False'), is('Ready', 'True')), spec: undefined }, ['good', 'Ready']],
  ['cordoned', { ...having(is('Ready', 'True')), spec: { unschedulable: true } }, ['waiting', 'Cordoned']],
  ['silent', having(is('Ready', 'Unknown', 'X', 'no heartbeat')), ['bad', 'Not ready', 'no heartbeat']],
  ['under pressure', having(is('Ready', 'True'), is('DiskPressure', 'True', 'Full')), ['bad', 'DiskPressure', 'Full']],
  ['not reported yet', {}, ['bad', 'Not ready', 'its kubelet has not reported yet']],
]);

table('Job', [
  ['new', {}, ['good', '0/1 done']],
  ['running', { spec: { completions: 5 }, status: { succeeded: 2 } }, ['good', '2/5 done']],
  ['without a ready pod', { status: { active: 1 } }, ['waiting', '0/1 done']],
  ['suspended', { spec: { suspend: true } }, ['done', 'Suspended']],
  ['complete', having(is('Failed', 'False'), is('Complete', 'True')), ['done', 'Complete']],
  [
    'failed',
    having(is('Failed', 'True', 'BackoffLimitExceeded', 'too often')),
    ['bad', 'Failed', 'It has the condition Failed=True: BackoffLimitExceeded: too often'],
  ],
]);

table('CronJob', [
  ['scheduled', { spec: { schedule: '@daily' } }, ['done', '@daily']],
  ['without a schedule', {}, ['done', '']],
  ['suspended', { spec: { schedule: '@daily', suspend: true } }, ['done', 'Suspended']],
]);

table('DaemonSet', [
  ['new', {}, ['good', '0/0 ready']],
  ['starting', { status: { numberReady: 1, desiredNumberScheduled: 2 } }, ['waiting', '1/2 ready']],
]);

for (const kind of ['Deployment', 'StatefulSet', 'ReplicaSet']) {
  const spec = { replicas: 2 };
  table(kind, [
    ['new', { spec }, ['waiting', '0/2 ready']],
    ['ready', { spec, status: { readyReplicas: 2 } }, ['good', '2/2 ready']],
    ['surging', { spec, status: { readyReplicas: 3 } }, ['good', '3/2 ready']],
    [
      'over quota',
      { spec, ...having(is('ReplicaFailure', 'True', 'X', 'quota')) },
      ['bad', '0/2 ready', 'It has the condition ReplicaFailure=True: X: quota'],
    ],
    [
      'past its deadline',
      { spec, ...having(is('Progressing', 'False', 'X', 'late')) },
      ['bad', '0/2 ready', 'It has the condition Progressing=False: X: late'],
    ],
  ]);
}

const portsError = having(is('LoadBalancerPortsError', 'True', 'X', 'port 80 is taken'));
table('Service', [
  ['plain', {}, ['done', '']],
  [
    'with a port that is taken',
    portsError,
    ['bad', 'Failing', 'It has the condition LoadBalancerPortsError=True: X: port 80 is taken'],
  ],
]);

const inPhases = (tone: string, ...phases: readonly string[]) =>
  phases.map((phase) => [phase, { status: { phase } }, [tone, phase]] as const);
table('Widget', [
  ...['Ready', 'Available', 'Established'].map(
    (type) => [type, having({}, is('Other', 'False'), is(type, 'True')), ['good', type]] as const,
  ),
  [
    'unavailable',
    having(is('Available', 'False', 'X', 'no endpoints')),
    ['bad', 'Failing', 'It has the condition Available=False: X: no endpoints'],
  ],
  [
    'an autoscaler without a target',
    having(is('AbleToScale', 'False', 'X', 'gone')),
    ['bad', 'Failing', 'It has the condition AbleToScale=False: X: gone'],
  ],
  ['with a message', { status: { phase: 'Failed', message: 'broken' } }, ['bad', 'Failed', 'It has failed: broken']],
  ...inPhases('good', 'Active', 'Available', 'Bound', 'Ready', 'Running'),
  ...inPhases('waiting', 'Pending', 'Starting', 'Waiting'),
  ...inPhases('bad', 'Lost', 'Unhealthy'),
  ...inPhases('done', 'NotReady', 'ReadyToGo', 'NotPending', 'PendingDelete', 'NotFailed', 'FailedOver'),
]);

void t.test('conditionsOf ignores a conditions field that is not an array, and null entries in it', async (t) => {
  t.strictSame(conditionsOf(object('Widget', { status: { conditions: 'fine' } })), []);
  t.strictSame(conditionsOf(object('Widget', { status: { conditions: [null, { type: 'A' }] } })), [{ type: 'A' }]);
});

void t.test("containerHealth reports a container's state and how its previous instance exited", async (t) => {
  const restarted = { name: 'app', lastState: { terminated: { exitCode: 0, reason: 'Completed' } }, restartCount: 2 };
  const why = 'container app last exited with code 0, Completed';
  const cases: readonly (readonly [object | undefined, Shown])[] = [
    [undefined, ['waiting', 'Pending']],
    [{ state: { running: {} }, ready: true }, ['good', 'Running']],
    [{ ...restarted, state: { running: {} }, ready: false }, ['waiting', 'Not ready', why]],
    [{ state: { terminated: { exitCode: 0 } } }, ['done', 'Completed']],
    [{ name: 'app', state: killed }, ['bad', 'OOMKilled', 'container app last exited with code 137, OOMKilled']],
    [{ state: { waiting: { reason: 'ContainerCreating' } } }, ['waiting', 'ContainerCreating']],
    [{ state: { waiting: { reason: 'ErrImagePull', message: 'denied' } } }, ['bad', 'ErrImagePull', 'denied']],
    [
      { ...restarted, state: { waiting: { reason: 'CrashLoopBackOff', message: 'back-off' } } },
      ['bad', 'CrashLoopBackOff', why],
    ],
  ];
  for (const [status, expected] of cases)
    t.strictSame(asJson(containerHealth(status as ContainerStatus)), shown(expected));
});

void t.test(
  'assessRollout reports Complete only when the latest generation has all its replicas available and no old ones remain',
  async (t) => {
    const done = { observedGeneration: 2, replicas: 3, updatedReplicas: 3, availableReplicas: 3 };
    const all = '3 of 3 replicas updated, 3 available';
    const cases: readonly (readonly [string, Fields, Shown])[] = [
      ['Deployment', { status: done }, ['good', 'Complete', all]],
      ['Deployment', {}, ['waiting', 'In progress', '0 of 3 replicas updated, 0 available']],
      ['Deployment', { status: { ...done, observedGeneration: 1 } }, ['waiting', 'In progress', all]],
      ['Deployment', { status: { ...done, replicas: 4 } }, ['waiting', 'In progress', `${all}, 1 old`]],
      ['Deployment', { status: done, spec: { replicas: 3, paused: true } }, ['done', 'Paused', all]],
      ['Deployment', { status: { ...done, conditions: [is('Progressing', 'False')] } }, ['bad', 'Stalled', all]],
      [
        'StatefulSet',
        { status: { ...done, readyReplicas: 2 }, spec: { replicas: 3, paused: true } },
        ['waiting', 'In progress', '3 of 3 replicas updated, 2 available'],
      ],
      [
        'DaemonSet',
        {
          status: {
            desiredNumberScheduled: 5,
            currentNumberScheduled: 4,
            updatedNumberScheduled: 1,
            numberAvailable: 2,
          },
        },
        ['waiting', 'In progress', '1 of 5 replicas updated, 2 available, 3 old'],
      ],
    ];
    for (const [kind, fields, expected] of cases) {
      const workload = object<RollingWorkload>(kind, { metadata: { generation: 2 }, spec: { replicas: 3 }, ...fields });
      t.strictSame(assessRollout(workload), shown(expected));
    }
  },
);

void t.test(
  'isPodRunning is true only for a Running pod that has a running container and no waiting container',
  async (t) => {
    const cases = [
      ['Running', ['running'], true],
      ['Running', ['running', 'terminated'], true],
      ['Running', ['running', 'waiting'], false],
      ['Running', ['terminated'], false],
      ['Pending', [], false],
      ['Failed', ['running'], false],
    ] as const;
    for (const [phase, states, expected] of cases) {
      const containerStatuses = states.map((state) => ({ state: { [state]: {} } }));
      t.equal(isPodRunning(pod('a', { status: { phase, containerStatuses } })), expected, `${phase}: ${states.join()}`);
    }
  },
);

void t.test('assessReplica keeps the words of compose ps', async (t) => {
  const cases: readonly Shown[] = [
    ['good', 'Up (healthy)'],
    ['waiting', 'Up (health: starting)'],
    ['waiting', 'ContainerCreating', 'no volume: data'],
    ['bad', 'Up (unhealthy)'],
    ['bad', 'Restarting (3)'],
    ['bad', 'Exited (1)'],
    ['done', 'Exited (0)'],
  ];
  for (const expected of cases) {
    const row = { Name: '', Pod: '', Node: '', State: '', Status: expected.slice(1).join(': ') };
    t.strictSame(asJson(assessReplica(row)), shown(expected));
  }
});

void t.test('a Compose service that has failed is not shown as Up, although its replica runs', async (t) => {
  const assess = (status: object) =>
    assessComposeService(
      { replicas: [{ Status: 'Up' }] } as never,
      assessHealth({ kind: 'StackService', metadata: { name: 'web' }, status } as never),
    );
  t.match(assess({ phase: 'Failed', message: 'port 80 is taken' }), { tone: 'bad', why: /port 80 is taken/ });
  t.has(assess({ phase: 'Running' }), { tone: 'good', word: 'Up' });
});

void t.test('a Compose replica that ran out of memory is shown as failed, unlike one that was killed', async (t) => {
  const assess = (Status: string, reason: string, field = 'state') =>
    assessReplica({ Status, container: { name: 'web', [field]: { terminated: { exitCode: 137, reason } } } } as never);
  const why = 'container web last exited with code 137, OOMKilled';
  t.strictSame(assess('Exited (137)', 'OOMKilled'), { tone: 'bad', word: 'Exited (137)', why });
  t.strictSame(assess('Restarting (137)', 'OOMKilled', 'lastState'), { tone: 'bad', word: 'Restarting (137)', why });
  t.strictSame(assess('Exited (137)', 'Error'), { tone: 'done', word: 'Exited (137)', why: undefined });
});
