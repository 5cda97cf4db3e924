/**
 * These tests check how a StackService's status is computed from its pods and workloads, and which workloads may be
 * written at each step of a rollout.
 */
import t from 'tap';
import {
  type Event,
  type Pod,
  type PodStatus,
  type Service,
  dockerServiceOptionsOf,
  missingImageVolumes,
} from '@flotilla/api';
import type { StackServiceSpec, StackServiceStatus, Task, UpdatePolicy } from '@flotilla/compose';
import { type PlanInput, planStackService } from '../../dist/plan/plan.js';
import { hashReplicaRevision } from '../../dist/plan/pod-template.js';
import { describeReplica } from '../../dist/plan/replicas.js';
import type { Workload } from '../../dist/plan/workloads.js';
import {
  container,
  node,
  nowMs,
  observed,
  pod,
  podStatus,
  retention,
  secondsAgo,
  spec,
  stackService,
  storedWorkloads,
  subject,
} from '../support/objects.ts';
import { asJson } from '../support/results.ts';

const { crashing, creating, exited, ready, readyAfterCrash, unpullable, unready } = podStatus;

await t.test(
  "describeReplica derives a replica's state, and whether it has ever failed, from its pod's status",
  async (t) => {
    const crash = 'web-a exited with code 3';
    const sick = 'web-a is unhealthy';
    const checked: Partial<Task> = {
      healthcheck: { test: ['CMD', 'a'], intervalSeconds: 10, retries: 2, startPeriodSeconds: 5 },
    };
    const waiting = (reason: string) => container({ state: { waiting: { reason } } });
    const conditions = [
      { type: 'Ready', status: 'False', message: 'other' },
      { type: 'PodScheduled', status: 'False', message: 'no node' },
    ];
    const failing = (state: string, problem: string) => ({ state, problem, failure: problem });
    const cases: readonly (readonly [string, PodStatus | undefined, object, Partial<Task>?])[] = [
      ['it has no status', undefined, { state: 'starting' }],
      [
        'it is being created',
        { ...creating(), conditions: [{ type: 'PodScheduled', status: 'True', message: 'bound' }] },
        { state: 'starting' },
      ],
      ['it is initializing', waiting('PodInitializing'), { state: 'starting' }],
      [
        "it waits for its image's volumes",
        container({ state: { waiting: missingImageVolumes.describe(['/a']) } }),
        { state: 'starting' },
      ],
      ['it has no node, which is no failure', { conditions }, { state: 'starting', problem: 'no node' }],
      ['its image cannot be pulled', unpullable(), failing('starting', 'ErrImagePull: not found')],
      [
        'it waits for a reason without a message',
        waiting('RunContainerError'),
        failing('starting', 'RunContainerError: '),
      ],
      ['it keeps crashing', crashing(), failing('starting', crash)],
      [
        'it has just crashed',
        container({ state: { terminated: { exitCode: 3, message: 'oops\n' } } }),
        failing('exited', `${crash}: oops`),
      ],
      ['it was evicted', { phase: 'Failed', message: 'evicted' }, failing('exited', 'evicted')],
      ['it has failed without a message', { phase: 'Failed' }, failing('exited', 'web-a has failed')],
      ['it has completed', exited(0), { state: 'completed' }],
      ['it is ready', ready(60), { state: 'ready', atMs: nowMs - 60_000 }],
      ['it is ready after a crash', readyAfterCrash(60), { state: 'ready', failure: crash, atMs: nowMs - 60_000 }],
      ['its checks may still pass', unready(26), { state: 'running', atMs: nowMs + 1000 }, checked],
      [
        'a slow check has not finished',
        { ...unready(28), conditions: [{ type: 'HealthcheckPending', status: 'True' }] },
        { state: 'running', atMs: nowMs - 1000 },
        checked,
      ],
      ['all its checks have failed', unready(27), failing('unhealthy', sick), checked],
      [
        "its image's checks get five minutes",
        { ...unready(301), conditions: [] },
        { state: 'running', atMs: nowMs + 1000 },
      ],
      ["its image's checks have not passed after five minutes", unready(302), failing('unhealthy', sick)],
    ];
    for (const [title, status, expected, task] of cases)
      t.strictSame(
        asJson({ ...describeReplica(pod(status), spec(task).task, nowMs), pod: undefined }),
        { atMs: 0, ...expected },
        title,
      );
  },
);

/** Returns the plan for a StackService whose spec has already been accepted. */
function plan(currentSpec: StackServiceSpec, input: Partial<PlanInput> = {}, status: StackServiceStatus = {}) {
  return planStackService(
    observed(stackService(currentSpec, { acceptedGeneration: 2, currentSpec, ...status }), input),
  );
}

const running = (of: StackServiceSpec, ...statuses: readonly (PodStatus | undefined)[]) => ({
  pods: statuses.map((status) => pod(status, { of })),
});
const reporting = (of: StackServiceSpec, ...statuses: readonly (object | undefined)[]) => ({
  workloads: storedWorkloads(subject(of), ...statuses),
});
const kinds = (objects: readonly { readonly kind: string; readonly metadata: { readonly name: string } }[]) =>
  objects.map(({ kind, metadata }) => `${kind} ${metadata.name}`);

const one = spec();
const two = spec({}, { replicas: 2 });
const global = spec({}, { mode: 'global' });
const once = spec({ restart: { condition: 'none' } }, { replicas: 2 });
const job = spec({}, { mode: 'replicated-job', replicas: 3, maxConcurrent: 1 });
const complete = { succeeded: 1, conditions: [{ type: 'Complete', status: 'True' }] };
const givenUp = {
  conditions: [
    { type: 'FailureTarget', status: 'True' },
    { type: 'Failed', status: 'True' },
  ],
};

await t.test(
  "planStackService derives a StackService's phase from the progress of the replicas of its current spec",
  async (t) => {
    const balancer = (ingress?: readonly object[]) => ({
      services: [
        { metadata: { name: 'web' }, spec: {} },
        {
          metadata: { name: 'web-published' },
          spec: { ports: [{ port: 80, protocol: 'TCP' }] },
          ...(ingress && { status: { loadBalancer: { ingress } } }),
        },
      ] as unknown as Service[],
    });
    const failedCreate = (of: StackServiceSpec) => {
      const uid = storedWorkloads(subject(of))[0]?.metadata.uid;
      return {
        events: [
          [uid, 'older'],
          [uid, 'quota'],
          ['other', 'other'],
        ].map(([id, message]) => ({ involvedObject: { uid: id }, message }) as Event),
      };
    };
    const rejected = (observedGeneration: number, status: string) => ({
      observedGeneration,
      conditions: [
        { type: 'Available', status: 'True', message: 'other' },
        { type: 'ReplicaFailure', status, message: 'quota' },
      ],
    });
    const scheduled = { observedGeneration: 1, desiredNumberScheduled: 1 };
    const unpublished = 'Starting: its ports are not published yet: see the events of Service web-published';
    const cases: readonly (readonly [string, StackServiceSpec, Partial<PlanInput>, string])[] = [
      ['no pod exists yet', one, reporting(one), 'Starting'],
      ['one of two is ready', two, running(two, ready(), creating()), 'Starting'],
      [
        'the last problem is told',
        two,
        running(two, crashing(), unpullable(), creating()),
        'Starting: ErrImagePull: not found',
      ],
      ['an old pod still runs', one, { pods: [pod(ready())] }, 'Starting: waiting for the old replicas to stop'],
      [
        'its own pod is terminating',
        one,
        { pods: [pod(ready(), { of: one, overdueSeconds: 30 })] },
        'Starting: waiting for the old replicas to stop',
      ],
      [
        'an old pod is on a lost node, and another has ended',
        one,
        { pods: [pod(ready(), { overdueSeconds: 31 }), pod(exited(0))] },
        'Starting',
      ],
      ['an evicted pod of a Deployment does not count', one, running(one, exited(1)), 'Starting'],
      ['one of two is not healthy yet', two, running(two, ready(), unready()), 'Running'],
      ['one of two is unhealthy', two, running(two, ready(), unready(999)), 'Unhealthy: web-a is unhealthy'],
      ['all are ready', two, running(two, ready(), readyAfterCrash()), 'Ready'],
      ['none is wanted', { ...once, replicas: 0 }, {}, 'Ready'],
      ['its load balancer has no status', one, { ...running(one, ready()), ...balancer() }, unpublished],
      ['its load balancer has no address', one, { ...running(one, ready()), ...balancer([]) }, unpublished],
      ['its load balancer has an address', one, { ...running(one, ready()), ...balancer([{}]) }, 'Ready'],
      [
        'its port is taken',
        one,
        { ...balancer(), isPortTaken: (port) => port === '80/TCP' },
        'Failed: port 80/TCP is already published by another service',
      ],
      ['a write was rejected', one, { ...running(one, ready()), writeFailure: 'invalid' }, 'Failed: invalid'],
      ["the Deployment's pods are rejected", one, reporting(one, rejected(1, 'True')), 'Failed: quota'],
      ['they were rejected for an earlier spec', one, reporting(one, rejected(0, 'True')), 'Starting'],
      ['they are no longer rejected', one, reporting(one, rejected(1, 'False')), 'Starting'],
      ["another revision's pods are rejected", one, reporting(spec({ image: 'j' }), rejected(1, 'True')), 'Starting'],
      ['the DaemonSet does not exist yet', global, {}, 'Starting'],
      [
        'the DaemonSet has not reported on this spec',
        global,
        { ...running(global, ready()), ...reporting(global, { ...scheduled, observedGeneration: 0 }) },
        'Starting',
      ],
      ['no node matches the DaemonSet', global, reporting(global, { observedGeneration: 1 }), 'Ready'],
      [
        "the DaemonSet's pods are rejected",
        global,
        { ...reporting(global, { ...scheduled, ...complete }), ...failedCreate(global) },
        'Failed: quota',
      ],
      [
        'an event has outlasted its cause',
        global,
        { ...running(global, ready()), ...reporting(global, scheduled), ...failedCreate(global) },
        'Ready',
      ],
      ["a Job's pods are rejected", once, { ...reporting(once), ...failedCreate(once) }, 'Failed: quota'],
      ['all Jobs have completed', once, { ...reporting(once, complete, complete), ...failedCreate(once) }, 'Completed'],
      [
        'one Job has completed, and the other runs',
        once,
        { ...reporting(once, complete, {}), ...running(once, exited(0), ready()) },
        'Ready',
      ],
      [
        'a Job that was scaled away does not count',
        { ...once, replicas: 1 },
        reporting(once, {}, complete),
        'Starting',
      ],
      [
        'a Job has given up',
        once,
        { ...reporting(once, complete, givenUp), ...running(once, exited(4)) },
        'Failed: web-a exited with code 4',
      ],
      ['its pod is gone too', once, reporting(once, givenUp), 'Failed: a replica was deleted or has failed'],
      [
        'a Job has not given up',
        once,
        reporting(once, { conditions: [{ type: 'Failed', status: 'False' }] }),
        'Starting',
      ],
      ['a job runs as many replicas as it may', job, running(job, ready()), 'Ready'],
      ['a job without that limit runs all', { ...job, maxConcurrent: undefined }, running(job, ready()), 'Starting'],
      ['that limit is only for jobs', { ...two, maxConcurrent: 1 }, running(two, ready()), 'Starting'],
    ];
    for (const [title, current, input, expected] of cases) {
      const { phase, message } = plan(current, input).status;
      t.equal(message === undefined ? phase : `${phase}: ${message}`, expected, title);
    }
  },
);

await t.test(
  "a StackService's status counts old replicas as running, but only current replicas as ready",
  async (t) => {
    const current = { ...once, replicas: 4 };
    const pods = [
      ...running(current, ready(), unready(), exited(0), undefined, {}, { containerStatuses: [] }, container({})).pods,
      pod(ready()),
      pod(ready(), { overdueSeconds: 0 }),
    ];
    t.strictSame(asJson(plan(current, { pods, ...reporting(current, complete) }).status), {
      observedGeneration: 2,
      acceptedGeneration: 2,
      currentSpec: current,
      phase: 'Starting',
      message: 'waiting for the old replicas to stop',
      revision: hashReplicaRevision(subject(current)),
      replicas: { desired: 4, running: 3, ready: 1, completed: 1 },
      ports: [],
    });
    const cluster = { nodes: [node('n1'), node('n2')], hasManagers: true, hasVirtualIps: true };
    t.equal(plan(spec({}, { mode: 'global-job' }), { cluster }).status.replicas?.desired, 2);
    t.equal(
      plan(global, reporting(global, { observedGeneration: 1, desiredNumberScheduled: 5 })).status.replicas?.desired,
      5,
    );
  },
);

await t.test(
  'planStackService creates no objects for a new StackService that is invalid or still waiting to start',
  async (t) => {
    const nothing = { objects: [], kept: [], claims: [], expiresAtMs: null };
    const counts = (desired: number) => ({
      observedGeneration: 2,
      replicas: { desired, running: 0, ready: 0, completed: 0 },
    });
    t.strictSame(asJson(planStackService(observed(stackService(two)))), {
      ...nothing,
      status: { ...counts(2), phase: 'Waiting' },
    });
    t.strictSame(asJson(planStackService(observed(stackService(spec({ entrypoint: [] }))))), {
      ...nothing,
      status: { ...counts(1), phase: 'Failed', message: 'an empty entrypoint needs a command' },
    });
    const waiting = stackService(spec({ image: 'j' }, { dependsOn: [{ service: 'db', condition: 'started' }] }), {
      acceptedGeneration: 1,
      currentSpec: one,
    });
    const { objects, status } = planStackService(observed(waiting, running(one, ready())));
    t.strictSame(
      [status.phase, kinds(objects).at(-1)],
      ['Waiting', 'Deployment web'],
      'the old spec runs on while the new one waits',
    );
  },
);

await t.test(
  "a stopped StackService has no workload, keeps its containers' writable layers, and releases its ports once its last pod is deleted",
  async (t) => {
    const stopped = spec({ retention }, { stopped: true, ports: [{ target: 1, published: 1 }] });
    const { objects, ...rest } = plan(stopped, { pods: [pod(ready())] });
    t.strictSame(kinds(objects), ['NetworkPolicy web', 'Service web', 'Service web-published']);
    t.equal(objects[1] && dockerServiceOptionsOf(objects[1])?.replicas?.length, 1);
    const replicas = { desired: 0, running: 1, ready: 0, completed: 0 };
    const status = { observedGeneration: 2, acceptedGeneration: 2, currentSpec: stopped, phase: 'Stopped', replicas };
    t.strictSame(asJson(rest), { kept: [], claims: [], expiresAtMs: null, status });
    t.strictSame(kinds(plan(stopped).objects), ['NetworkPolicy web', 'Service web']);
  },
);

await t.test(
  "planStackService sets a plan's expiry to the time at which the plan would change without any new event",
  async (t) => {
    const delayed = spec({}, { update: { delaySeconds: 30 } });
    const update = { state: 'updating', message: '', startedAt: secondsAgo(10) } as const;
    const cases: readonly (readonly [string, number, number])[] = [
      ['a ready service is left alone', plan(one, running(one, ready())).expiresAtMs, Infinity],
      ['an old replica is looked at again', plan(one, { pods: [pod(ready())] }).expiresAtMs, 5],
      ['a replica becomes unhealthy', plan(delayed, running(delayed, unready(2))).expiresAtMs, 300],
      ['the delay after a batch ends', plan(delayed, running(delayed, ready(10))).expiresAtMs, 20],
      ['that delay has just ended', plan(delayed, running(delayed, ready(30))).expiresAtMs, Infinity],
      ['an update has been monitored long enough', plan(one, running(one, ready(2)), { update }).expiresAtMs, 4],
    ];
    for (const [title, expiresAtMs, seconds] of cases) t.equal((expiresAtMs - nowMs) / 1000, seconds, title);
  },
);

await t.test(
  "planStackService delays a new Deployment until the previous workload's pods are deleted, but updates an existing one immediately",
  async (t) => {
    const pods = [pod(ready())];
    const hasDeployment = (input: Partial<PlanInput>) => kinds(plan(one, input).objects).includes('Deployment web');
    t.strictSame([{}, { pods }, { pods, ...reporting(global) }, { pods, ...reporting(one) }].map(hasDeployment), [
      true,
      false,
      false,
      true,
    ]);
    t.strictSame(plan(one, { pods, ...reporting(global) }).kept, []);
  },
);

/**
 * Describes which objects exist in one replica slot: the old Job with its pod, only the old pod, nothing, the new Job
 * with a pod or a status, or both Jobs.
 */
type Slot =
  | 'old'
  | 'old pod'
  | 'empty'
  | { readonly pod?: PodStatus; readonly job?: object; readonly besideOld?: true };

/**
 * Plans one step of an update. Returns a string that lists the replicas (slots) whose new Job is written and those
 * whose old Job is kept.
 */
function roll(
  policy: UpdatePolicy,
  slots: readonly Slot[],
  { state = 'updating', stray = [] }: { state?: 'updating' | 'paused'; stray?: Pod[] } = {},
) {
  const version = (image: string) =>
    spec({ image, restart: { condition: 'none' } }, { replicas: slots.length, update: policy });
  const [old, next] = [version('old'), version('new')];
  const [oldJobs, newJobs] = [
    storedWorkloads(subject(old)),
    storedWorkloads(subject(next), ...slots.map((slot) => (typeof slot === 'string' ? undefined : slot.job))),
  ];
  const [workloads, pods]: [Workload[], Pod[]] = [[], [...stray]];
  for (const [index, has] of slots.entries()) {
    const slot = String(index + 1);
    const hasOld = typeof has === 'string' ? has === 'old' : has.besideOld;
    if (hasOld) workloads.push(...oldJobs.slice(index, index + 1));
    if (hasOld || has === 'old pod') pods.push(pod(ready(), { of: old, slot }));
    if (typeof has === 'string') continue;
    workloads.push(...newJobs.slice(index, index + 1));
    if (has.pod) pods.push(pod(has.pod, { of: next, slot }));
  }
  const { objects, kept } = plan(
    next,
    { workloads, pods },
    { update: { state, message: '', startedAt: secondsAgo(500) } },
  );
  const numbers = (jobs: typeof objects) =>
    jobs.map(({ metadata }) => metadata.labels?.['compose.flotilla.dev/slot'] ?? '').join('');
  return `writes ${numbers(objects)}, keeps ${numbers(kept)}`;
}

await t.test(
  "if each replica has its own Job, planStackService replaces the Jobs in batches, as the service's update policy specifies",
  async (t) => {
    const [up, starting, crashed] = [{ pod: ready(60) }, { pod: creating() }, { pod: exited(1) }];
    const startFirst = { order: 'start-first' } as const;
    const cases: readonly (readonly [string, string, string])[] = [
      ['a new service starts all at once', roll({}, ['empty', 'empty', 'empty']), 'writes 123, keeps '],
      ['the first old Job is deleted', roll({}, ['old', 'old', 'old']), 'writes , keeps 23'],
      ["the new Job waits for the old Job's pod", roll({}, ['old pod', 'old', 'old']), 'writes , keeps 23'],
      ['the new Job is created when the slot is empty', roll({}, ['empty', 'old', 'old']), 'writes 1, keeps 23'],
      ['the next slot waits until the new pod is ready', roll({}, [starting, 'old', 'old']), 'writes 1, keeps 23'],
      ['the next slot starts when the new pod is ready', roll({}, [up, 'old', 'old']), 'writes 1, keeps 3'],
      ['each slot is judged by its own pod', roll({}, [starting, up, 'old']), 'writes 12, keeps 3'],
      [
        'no slot starts while a full batch is in progress',
        roll({}, [starting, starting, 'old', 'old']),
        'writes 12, keeps 34',
      ],
      ['the delay is awaited', roll({ delaySeconds: 61 }, [up, 'old', 'old']), 'writes 1, keeps 23'],
      ['the delay ends', roll({ delaySeconds: 60 }, [up, 'old', 'old']), 'writes 1, keeps 3'],
      ['a batch may have two', roll({ parallelism: 2 }, ['old', 'old', 'old']), 'writes , keeps 3'],
      ['parallelism 0 means all', roll({ parallelism: 0 }, ['old', 'old', 'old']), 'writes , keeps '],
      [
        'a completed Job is done',
        roll({}, [{ job: { conditions: [{ type: 'SuccessCriteriaMet' }, { type: 'Complete' }] } }, 'old', 'old']),
        'writes 1, keeps 3',
      ],
      [
        'a suspended Job is not done',
        roll({}, [{ job: { conditions: [{ type: 'Suspended' }] } }, 'old', 'old']),
        'writes 1, keeps 23',
      ],
      [
        'a failed pod does not hold up an update that continues',
        roll({}, [crashed, 'old', 'old']),
        'writes 1, keeps 3',
      ],
      [
        'a failed Job does not block an update that continues',
        roll({}, [{ job: givenUp }, 'old', 'old']),
        'writes 1, keeps 3',
      ],
      ['a paused update starts no other slot', roll({}, [up, 'old', 'old'], { state: 'paused' }), 'writes 1, keeps 23'],
      [
        'the pod of a Deployment blocks all slots',
        roll(startFirst, ['empty', 'empty'], { stray: [pod(ready())] }),
        'writes , keeps ',
      ],
      ['start-first creates the new Job beside the old one', roll(startFirst, ['old', 'old']), 'writes 1, keeps 12'],
      [
        'start-first keeps the old one until the new one is ready',
        roll(startFirst, [{ ...starting, besideOld: true }, 'old']),
        'writes 1, keeps 12',
      ],
      ['start-first then deletes it', roll(startFirst, [{ ...up, besideOld: true }, 'old']), 'writes 12, keeps 2'],
      [
        'start-first keeps it if the update pauses',
        roll(startFirst, [{ ...crashed, besideOld: true }, 'old'], { state: 'paused' }),
        'writes 1, keeps 12',
      ],
    ];
    for (const [title, found, expected] of cases) t.equal(found, expected, title);
  },
);

await t.test('a failed post_start hook fails its service whatever the exit code, until the replica runs', async (t) => {
  const stopped = { terminated: { exitCode: 0, message: 'the post_start hook failed: why' } };
  const ended = container({ state: stopped });
  const phaseWith = (...statuses: PodStatus[]) => plan(once, running(once, ...statuses)).status.phase;
  t.equal(phaseWith({ ...ended, phase: 'Succeeded' }), 'Failed');
  t.equal(phaseWith(container({ state: { waiting: {} }, lastState: stopped })), 'Failed');
  t.not(phaseWith(container({ state: { running: {} }, lastState: stopped })), 'Failed');
  t.not(phaseWith({ ...ended, phase: 'Failed' }, ready()), 'Failed');
});
