/**
 * These tests check what `compose up` reports about a service, when it stops waiting for the service, and which exit
 * code it uses.
 */
import t from 'tap';
import type { PodStatus } from '@flotilla/api';
import type { StackServiceStatus, UpdateStatus } from '@flotilla/compose';
import { type ServiceState, findFinalExitCode, hasExited, assessServiceProgress } from '@flotilla/compose/project';
import { isStuck } from '../../../dist/project/cluster/progress.js';
import { revisionLabel, slotLabel } from '../../../dist/stack-service/names.js';
import { container, pod, podStatus, spec, stackService } from '../../support/objects.ts';

const { creating, crashing, exited, ready, readyAfterCrash, unpullable } = podStatus;
const written = stackService(spec());
const update = (state: UpdateStatus['state']): UpdateStatus => ({ state, message: 'why', startedAt: 'then' });
const waitingFor = (reason: string): PodStatus => container({ state: { waiting: { reason } } });

function serviceState(status: StackServiceStatus, ...statuses: readonly (PodStatus | undefined)[]): ServiceState {
  return { object: stackService(spec(), { observedGeneration: 2, ...status }), pods: statuses.map((one) => pod(one)) };
}

/** Returns the outcome and text that `up -d` and `up --wait`, in this order, report for a service in this state. */
function progress(state: ServiceState | undefined, before = written): readonly string[] {
  return (['started', 'healthy'] as const).map((until) => {
    const { outcome, text } = assessServiceProgress(new Map(state && [['web', state]]), 'web', {
      written: before,
      until,
    });
    return `${outcome} ${text}`;
  });
}

await t.test('compose up waits until the replicas that it scales away are gone', async (t) => {
  const counted = (desired: number) => ({ replicas: { desired, running: desired, ready: desired, completed: 0 } });
  const inSlots = (...slots: string[]): ServiceState => ({
    ...serviceState({ phase: 'Ready', ...counted(1) }),
    pods: slots.map((slot) => ({ ...pod(ready()), metadata: { name: slot, labels: { [slotLabel]: slot } } })),
  });
  const scaling = stackService(spec(), counted(2));
  t.equal(progress(inSlots('1', '2'), scaling)[0], 'pending Scaling down');
  t.equal(progress(inSlots('1'), scaling)[0], 'done Started');
  t.equal(progress(inSlots('1', '2'))[0], 'done Started', 'a later up does not wait for an unreachable node');
});

await t.test(
  'compose up -d waits until a service has started, and compose up --wait until the service is healthy',
  async (t) => {
    const checked = (...test: string[]) => ({
      object: stackService(spec({ healthcheck: { test } }), { observedGeneration: 2, phase: 'Ready' }),
      pods: [],
    });
    const starting = (...statuses: (PodStatus | undefined)[]) => serviceState({ phase: 'Starting' }, ...statuses);
    const replaced = {
      ...written,
      metadata: { ...written.metadata, uid: 'another' },
      status: { observedGeneration: 2 },
    };
    const cases: readonly (readonly [string, ServiceState | undefined, started: string, healthy?: string])[] = [
      ['the watch has not shown it yet', undefined, 'pending '],
      ['it has no status', { object: written, pods: [] }, 'pending '],
      ['the status is of an earlier spec', serviceState({ observedGeneration: 1, phase: 'Ready' }), 'pending '],
      ['the status is of an earlier object', { object: replaced, pods: [] }, 'pending '],
      ['it has no phase', serviceState({}), 'pending Starting'],
      ['it waits', serviceState({ phase: 'Waiting', message: 'for db' }), 'pending Waiting: for db'],
      ['it runs', serviceState({ phase: 'Running' }), 'done Started', 'pending Started'],
      ['it is ready', serviceState({ phase: 'Ready' }), 'done Started'],
      ['it passes a health check', checked('CMD', 'a'), 'done Healthy'],
      ['its health check is disabled', checked('NONE'), 'done Started'],
      [
        'it is unhealthy',
        serviceState({ phase: 'Unhealthy', message: 'a' }),
        'done Unhealthy: a',
        'failed Unhealthy: a',
      ],
      ['it has completed', serviceState({ phase: 'Completed' }), 'done Exited', 'failed Exited'],
      ['it is stopped', serviceState({ phase: 'Stopped' }), 'done Stopped'],
      ['it has failed', serviceState({ phase: 'Failed', message: 'a' }), 'failed Failed: a'],
      [
        'its containers are being created',
        starting(creating(), undefined, {}, container({}), ready()),
        'pending Starting',
      ],
      ['its image cannot be pulled', starting(creating(), unpullable()), 'failed Failed: not found'],
      [
        'its container cannot be created',
        starting(waitingFor('CreateContainerConfigError')),
        'failed Failed: CreateContainerConfigError',
      ],
      ['only a finished pod had a problem', starting({ ...unpullable(), phase: 'Failed' }), 'pending Starting'],
      [
        'only a leaving pod has a problem',
        { ...starting(), pods: [pod(unpullable(), { overdueSeconds: 0 })] },
        'pending Starting',
      ],
      [
        'its command does not exist',
        starting(
          container({
            restartCount: 1,
            lastState: { terminated: { exitCode: 128, reason: 'StartError', message: 'why' } },
          }),
        ),
        'failed Failed: why',
      ],
      ['it has restarted three times', starting(crashing(3)), 'done Restarting', 'pending Starting'],
      [
        'it has restarted four times',
        starting(creating(), crashing(4)),
        'done Restarting',
        'failed Failed: it keeps exiting',
      ],
      ['it is being updated', serviceState({ phase: 'Ready', update: update('updating') }), 'pending Updating'],
      ['it has been updated', serviceState({ phase: 'Ready', update: update('completed') }), 'done Started'],
      [
        'it is being rolled back',
        serviceState({ phase: 'Ready', update: update('rollback_started') }),
        'pending Rolling back: why',
      ],
      [
        'it was rolled back',
        serviceState({ phase: 'Ready', update: update('rollback_completed') }),
        'failed Rolled back: why',
      ],
      ['its update is paused', serviceState({ phase: 'Ready', update: update('paused') }), 'failed Update paused: why'],
    ];
    for (const [title, state, started, healthy = started] of cases)
      t.strictSame(progress(state), [started, healthy], title);
  },
);

await t.test(
  'compose up does not fail because of an update that had already failed before the command ran',
  async (t) => {
    const state = serviceState({ phase: 'Ready', update: update('rollback_completed') });
    t.strictSame(progress(state, state.object), ['done Started', 'done Started']);
  },
);

await t.test(
  "findFinalExitCode returns a service's exit code only after all its pods have exited and none will be restarted",
  async (t) => {
    const cases: readonly (readonly [string, ServiceState | undefined, number | undefined])[] = [
      ['it is gone', undefined, undefined],
      [
        'the status is of an earlier spec',
        serviceState({ observedGeneration: 1, phase: 'Completed' }, exited(0)),
        undefined,
      ],
      ['it has completed', serviceState({ phase: 'Completed' }, exited(0)), 0],
      ['it will be started again', serviceState({ phase: 'Starting' }, exited(2)), undefined],
      ['a replica still runs', serviceState({ phase: 'Failed' }, exited(2), ready()), undefined],
      ['the last failure counts', serviceState({ phase: 'Failed' }, exited(2), exited(7), exited(0)), 7],
      ['it could never start', serviceState({ phase: 'Failed' }), 1],
      [
        'its pods were evicted before they ran',
        serviceState(
          { phase: 'Failed' },
          ...[{}, { containerStatuses: [] }, container({}), creating()].map((one) => ({ ...one, phase: 'Failed' })),
        ),
        1,
      ],
    ];
    for (const [title, state, code] of cases) t.equal(findFinalExitCode(state, { written }), code, title);
  },
);

await t.test(
  'hasExited is true for a service that has pods, all of which have exited and will not be replaced',
  async (t) => {
    const cases: readonly (readonly [string, ServiceState, boolean])[] = [
      ['it has completed', serviceState({ phase: 'Completed' }, exited(0)), true],
      ['it has failed', serviceState({ phase: 'Failed' }, exited(1)), true],
      ['it has failed without a pod', serviceState({ phase: 'Failed' }), false],
      ['a replica still runs', serviceState({ phase: 'Failed' }, exited(1), ready()), false],
      ['it will be started again', serviceState({ phase: 'Starting' }, exited(1)), false],
      ['it has no status', { object: written, pods: [pod(exited(0))] }, false],
    ];
    for (const [title, state, expected] of cases) t.equal(hasExited(state), expected, title);
  },
);

await t.test(
  'isStuck is true for a service whose replicas are all waiting after a crash or a failed image pull',
  async (t) => {
    const cases: readonly (readonly [string, ServiceState | undefined, boolean])[] = [
      ['it does not exist', undefined, false],
      ['it has no pod', serviceState({}), false],
      ['all crash or lack their image', serviceState({}, crashing(), unpullable()), true],
      ['one is being created', serviceState({}, crashing(), creating()), false],
      ['one has no state yet', serviceState({}, container({})), false],
      ['it runs again', serviceState({}, readyAfterCrash()), false],
    ];
    for (const [title, state, expected] of cases) t.equal(isStuck(state), expected, title);
  },
);

await t.test("hasExited does not wait for the service's status to report a final exit", async (t) => {
  const evicted = { ...exited(137), conditions: [{ type: 'DisruptionTarget', status: 'True' }] };
  const revision = pod(undefined).metadata.labels?.[revisionLabel];
  const replicas = { desired: 1, running: 0, ready: 0, completed: 0 };
  const lagging = { observedGeneration: 2, acceptedGeneration: 2, phase: 'Starting', revision, replicas } as const;
  for (const [title, condition, ended, status, expected] of [
    ['it never restarts', 'none', exited(3), {}, true],
    ['it has succeeded', 'on-failure', exited(0), {}, true],
    ['it gets another attempt', 'on-failure', exited(3), {}, false],
    ['it was evicted', 'none', evicted, {}, false],
    ['the pod is from an earlier run', 'none', exited(0), { revision: 'next' }, false],
    ['another run is waiting', 'none', exited(0), { acceptedGeneration: 1 }, false],
  ] as const) {
    const object = stackService(spec({ restart: { condition } }), { ...lagging, ...status });
    t.equal(hasExited({ object, pods: [pod(ended)] }), expected, title);
  }
});
