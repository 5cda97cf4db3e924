/**
 * These tests check when a new StackService spec becomes the running spec, how an update ends, and which anonymous
 * volumes the replicas get.
 */
import t from 'tap';
import { type PodStatus, dockerOptionsOf, missingImageVolumes } from '@flotilla/api';
import type {
  AnonymousVolume,
  Dependency,
  Phase,
  StackServiceSpec,
  StackServiceStatus,
  UpdatePolicy,
  UpdateStatus,
} from '@flotilla/compose';
import { type PlanInput, planStackService } from '../../dist/plan/plan.js';
import { buildPodTemplate } from '../../dist/plan/pod-template.js';
import { countReplicas } from '../../dist/plan/replicas.js';
import { advanceRollout, findRolloutObstacle, decideRolloutPace } from '../../dist/plan/rollout.js';
import {
  container,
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

const { crashing, creating, ready, readyAfterCrash } = podStatus;
const [v1, v2, v3] = [spec({ image: 'v1' }), spec({ image: 'v2' }), spec({ image: 'v3' })];
const now = secondsAgo(0);
const since = (state: UpdateStatus['state']): UpdateStatus => ({
  state,
  message: 'before',
  startedAt: secondsAgo(100),
});

await t.test(
  'a StackService waits until each dependency meets its condition, and fails if a required dependency fails',
  async (t) => {
    const once = spec({ restart: { condition: 'none' } });
    const verdict = (
      dependency: Omit<Dependency, 'service'>,
      status: StackServiceStatus | 'absent' | undefined,
      other = once,
    ) => {
      const service = stackService(spec({}, { dependsOn: [{ service: 'db', ...dependency }] }));
      const sibling = (name: string) =>
        name === 'db' && status !== 'absent' ? stackService(other, status, 'db') : undefined;
      const obstacle = findRolloutObstacle(observed(service, { sibling }));
      return obstacle ? `${obstacle.phase}: ${obstacle.message}` : 'starts';
    };
    const verdicts = (status: StackServiceStatus | 'absent' | undefined, optional = false) =>
      (['started', 'healthy', 'completed'] as const).map((condition) => verdict({ condition, optional }, status));
    const [start, health, end] = ['start', 'be healthy', 'complete'].map(
      (goal) => `Waiting: waiting for db to ${goal}`,
    );
    const failed = 'Failed: dependency db has failed: why';
    const inPhase = (phase: Phase) => ({ phase, message: 'why', observedGeneration: 2 });
    const cases = [
      ['Waiting', start, health, end],
      ['Starting', start, health, end],
      ['Running', 'starts', health, end],
      ['Unhealthy', 'starts', 'Failed: dependency db is unhealthy', end],
      ['Ready', 'starts', 'starts', end],
      ['Completed', 'starts', 'Failed: dependency db has exited', 'starts'],
      ['Stopped', 'starts', 'starts', 'starts'],
      ['Failed', failed, failed, failed],
    ] as const;
    for (const [phase, ...expected] of cases) t.strictSame(verdicts(inPhase(phase)), expected, phase);
    for (const status of ['absent', undefined, { phase: 'Stopped', observedGeneration: 1 }] as const)
      t.strictSame(verdicts(status), [start, health, end]);
    for (const status of ['absent', inPhase('Failed')] as const)
      t.strictSame(verdicts(status, true), ['starts', 'starts', 'starts']);
    t.equal(verdict({ condition: 'completed' }, inPhase('Ready'), { ...once, replicas: 0 }), 'starts');
    const awaitsCheck = { ...inPhase('Waiting'), lacksHealthcheck: true };
    t.equal(verdict({ condition: 'healthy' }, awaitsCheck), health, 'the waiting spec may add a health check');
    t.equal(verdict({ condition: 'completed', isWaived: true }, inPhase('Failed')), 'starts');
    t.strictSame(
      verdicts(inPhase('Starting'), true),
      [start, health, end],
      'an optional dependency is awaited while it starts',
    );
    t.equal(
      verdict({ condition: 'completed' }, inPhase('Ready'), v1),
      'Failed: dependency db always restarts, so it never completes',
    );
  },
);

await t.test("a spec change waits for the service's dependencies only if the change starts new replicas", async (t) => {
  const dependsOn = [{ service: 'db', condition: 'started' }] as const;
  const cases: readonly (readonly [string, StackServiceSpec, StackServiceSpec, Phase | undefined])[] = [
    ['a new image', v1, v2, 'Waiting'],
    ['scaling up from zero', { ...v1, replicas: 0 }, v1, 'Waiting'],
    ['starting', { ...v1, stopped: true }, v1, 'Waiting'],
    ['scaling up', v1, { ...v1, replicas: 3 }, 'Waiting'],
    ['scaling down', { ...v1, replicas: 3 }, v1, undefined],
    ['a new image without replicas', v1, { ...v2, replicas: 0 }, undefined],
    ['stopping with a new image', v1, { ...v2, stopped: true }, undefined],
  ];
  for (const [title, currentSpec, next, phase] of cases) {
    const input = observed(stackService({ ...next, dependsOn }, { acceptedGeneration: 1, currentSpec }));
    t.strictSame(
      [findRolloutObstacle(input)?.phase, advanceRollout(input).acceptedGeneration],
      [phase, phase ? 1 : 2],
      title,
    );
  }
  t.equal(
    findRolloutObstacle(observed(stackService({ ...v2, dependsOn }, { acceptedGeneration: 2, currentSpec: v1 }))),
    undefined,
    'a rolled-back spec',
  );
  const both = stackService({ ...v1, dependsOn: [...dependsOn, { service: 'cache', condition: 'started' }] });
  const sibling = (name: string) =>
    name === 'cache' ? stackService(v1, { phase: 'Failed', observedGeneration: 2 }) : undefined;
  t.equal(findRolloutObstacle(observed(both, { sibling }))?.phase, 'Failed', 'a failure is told before a wait');
  t.equal(
    findRolloutObstacle(observed(stackService(spec({ entrypoint: [], hostname: '-' }))))?.message,
    'the hostname "-" must have 1 to 64 letters, digits, dots, dashes and underscores; an empty entrypoint needs a command',
  );
});

await t.test(
  'advanceRollout starts an update if a new spec replaces replicas, and keeps the last working spec for a rollback',
  async (t) => {
    const started = { state: 'updating', message: 'update in progress', startedAt: now };
    const [scaled, stopped, global] = [
      { ...v2, replicas: 3 },
      { ...v2, stopped: true },
      { ...v2, mode: 'global' } as const,
    ];
    const after = (update: UpdateStatus, currentSpec = v2) => ({ currentSpec, previousSpec: v1, update });
    const completed = { ...since('completed'), completedAt: now };
    const cases: readonly (readonly [string, StackServiceStatus, StackServiceSpec, object, PodStatus?])[] = [
      ['the first spec', {}, v1, {}],
      ['a new image', { currentSpec: v1 }, v2, { previousSpec: v1, update: started }],
      ['scaling', { currentSpec: v2 }, scaled, { previousSpec: v2 }],
      ['scaling after an update', after(completed), scaled, { previousSpec: v2 }],
      ['scaling during an update', after(since('updating')), scaled, { previousSpec: v1, update: since('updating') }],
      ['stopping during an update', after(since('updating')), stopped, { previousSpec: v1 }],
      ['starting with a new image', { currentSpec: stopped }, v3, { previousSpec: stopped }],
      ['a job', { currentSpec: v1 }, { ...v2, mode: 'replicated-job' }, { previousSpec: v1 }],
      ['an image after a paused update', after(since('paused')), v3, { previousSpec: v1, update: started }, ready()],
      [
        'an image after one that is starting',
        after(since('updating')),
        v3,
        { previousSpec: v1, update: started },
        creating(),
      ],
      [
        'an image after one that has crashed',
        after(since('updating')),
        v3,
        { previousSpec: v1, update: started },
        readyAfterCrash(),
      ],
      [
        'an image after one on an unknown number of nodes',
        after(since('updating'), global),
        v3,
        { previousSpec: v1, update: started },
      ],
      [
        'an image after one that runs everywhere',
        after(since('updating')),
        v3,
        { previousSpec: v2, update: started },
        ready(),
      ],
    ];
    for (const [title, status, next, expected, replica] of cases) {
      const input = observed(stackService(next, { acceptedGeneration: 1, ...status }), {
        pods: replica ? [pod(replica, { of: v2 })] : [],
      });
      t.strictSame(asJson(advanceRollout(input)), { acceptedGeneration: 2, currentSpec: next, ...expected }, title);
    }
  },
);

interface Monitoring {
  readonly state?: UpdateStatus['state'];
  readonly policy?: UpdatePolicy;
  readonly status?: StackServiceStatus;
  readonly input?: Partial<PlanInput>;
}

/** Returns a service with two replicas of `v2`, whose update or rollback began 100 s ago. */
function underWay(
  replicas: readonly PodStatus[],
  { state = 'updating', policy, status, input }: Monitoring = {},
): PlanInput {
  const currentSpec = {
    ...v2,
    replicas: 2,
    ...(state.startsWith('rollback') ? { rollback: policy } : { update: policy }),
  };
  const service = stackService(currentSpec, {
    acceptedGeneration: 2,
    currentSpec,
    previousSpec: v1,
    update: since(state),
    ...status,
  });
  return observed(service, { pods: replicas.map((one) => pod(one, { of: v2 })), ...input });
}

await t.test('advanceRollout completes, pauses or continues an update according to the update policy', async (t) => {
  const crash = 'web-a exited with code 3';
  const going = since('updating');
  const completed = { ...since('completed'), message: 'update completed', completedAt: now };
  const paused = (why: string) => ({ ...since('paused'), message: `update paused: ${why}` });
  const rejection = {
    observedGeneration: 1,
    conditions: [{ type: 'ReplicaFailure', status: 'True', message: 'quota' }],
  };
  const withPods = (...pods: PlanInput['pods']) => ({ input: { pods } });
  const current = pod(ready(), { of: v2 });
  const rollingBack = { state: 'rollback_started' } as const;
  const cases: readonly (readonly [string, PlanInput, object])[] = [
    ['a replica is still starting', underWay([ready(), creating()]), going],
    ['the last replica has run for less than 5 s', underWay([ready(5), ready()]), going],
    ['the last replica has run for 5 s', underWay([ready(), ready(6)]), completed],
    ['a longer monitor is awaited', underWay([ready(), ready(6)], { policy: { monitorSeconds: 6 } }), going],
    [
      'a monitor period of 0 s completes the update immediately',
      underWay([ready(0), ready(0)], { policy: { monitorSeconds: 0 } }),
      completed,
    ],
    ['an old replica is still there', underWay([], withPods(current, current, pod(ready()))), going],
    ['the number of nodes is not known', underWay([], { status: { currentSpec: { ...v2, mode: 'global' } } }), going],
    ['a replica crashes', underWay([ready(), crashing()]), paused(crash)],
    ['a replica has crashed once', underWay([ready(), readyAfterCrash()]), paused(crash)],
    [
      'a replica from before the update has crashed',
      underWay([], withPods(current, pod(readyAfterCrash(), { of: v2, ageSeconds: 101 }))),
      completed,
    ],
    ['a write is rejected', underWay([], { input: { writeFailure: 'invalid' } }), paused('invalid')],
    [
      'the pods are rejected',
      underWay([], { input: { workloads: storedWorkloads(subject(v2), rejection) } }),
      paused('quota'),
    ],
    ['half may fail, and half has', underWay([ready(), crashing()], { policy: { maxFailureRatio: 0.5 } }), completed],
    [
      'half may fail, and all have',
      underWay([crashing(), crashing()], { policy: { maxFailureRatio: 0.5 } }),
      paused(crash),
    ],
    [
      'the policy says to continue',
      underWay([crashing(), crashing()], { policy: { failureAction: 'continue' } }),
      completed,
    ],
    [
      'a replica that recovered counts once',
      underWay([readyAfterCrash()], { policy: { failureAction: 'continue' } }),
      going,
    ],
    [
      'there is nothing to roll back to',
      underWay([crashing()], { policy: { failureAction: 'rollback' }, status: { previousSpec: undefined } }),
      paused(crash),
    ],
    [
      'an update without failures is not rolled back',
      underWay([ready(), ready()], { policy: { failureAction: 'rollback' } }),
      completed,
    ],
    ['a paused update stays paused', underWay([ready(), ready()], { state: 'paused' }), since('paused')],
    [
      'a rollback completes with its reason',
      underWay([ready(), ready()], rollingBack),
      { ...since('rollback_completed'), completedAt: now },
    ],
    [
      'a rollback has its own policy',
      underWay([ready(), ready()], { ...rollingBack, policy: { monitorSeconds: 99 } }),
      since('rollback_started'),
    ],
    [
      'a rollback is never rolled back',
      underWay([crashing()], { ...rollingBack, policy: { failureAction: 'rollback' } }),
      { ...since('rollback_paused'), message: `rollback paused: ${crash}` },
    ],
  ];
  for (const [title, input, update] of cases) {
    const next = advanceRollout(input);
    t.strictSame([next.update, next.currentSpec?.task.image], [update, 'v2'], title);
  }
  const once = spec({ restart: { condition: 'none' } });
  const workloads = storedWorkloads(subject(once), { succeeded: 1 });
  t.strictSame(
    advanceRollout(underWay([], { status: { currentSpec: once }, input: { workloads } })).update,
    completed,
    'a replica that has completed is done',
  );
});

await t.test(
  'advanceRollout rolls a failed update back to the previous spec if failureAction is rollback',
  async (t) => {
    t.strictSame(asJson(advanceRollout(underWay([crashing()], { policy: { failureAction: 'rollback' } }))), {
      acceptedGeneration: 2,
      currentSpec: v1,
      update: { state: 'rollback_started', message: 'update rolled back: web-a exited with code 3', startedAt: now },
    });
  },
);

await t.test(
  'decideRolloutPace pauses a rollout while the update or rollback is paused, and stops all replicas at once when a service is restarted',
  async (t) => {
    const update = { parallelism: 2, order: 'start-first', delaySeconds: 1 } as const;
    const version = (forceUpdate: number, containerId = 'c') =>
      spec({ forceUpdate, retention: { ...retention, containerId } }, { update });
    const census = countReplicas(subject(v2), underWay([crashing(), readyAfterCrash()]));
    const steady = { policy: update, isPaused: false, tolerated: 0 };
    const cases: readonly (readonly [string, StackServiceStatus, object])[] = [
      ['a restart', { previousSpec: version(0) }, { policy: { parallelism: 0, order: 'stop-first', delaySeconds: 1 } }],
      ['a recreation', { previousSpec: version(0, 'other') }, {}],
      ['scaling', { previousSpec: version(1) }, {}],
      ['a service without retention', { previousSpec: v1 }, {}],
      ['an update', { update: since('updating') }, { tolerated: 1 }],
      ['a paused update', { update: since('paused') }, { isPaused: true }],
      ['a paused rollback', { update: since('rollback_paused') }, { isPaused: true, policy: {} }],
    ];
    for (const [title, status, pace] of cases)
      t.strictSame(decideRolloutPace(census, { currentSpec: version(1), ...status }), { ...steady, ...pace }, title);
  },
);

const kept = (fields: Omit<StackServiceSpec, 'task'> = {}, volumesId = 'v') =>
  spec(
    {
      retention: { ...retention, volumesId },
      mounts: [
        { type: 'volume', target: '/a' },
        { type: 'tmpfs', target: '/t' },
        { type: 'volume', source: 'n', target: '/n' },
      ],
    },
    fields,
  );
const volume = (slot: string, claim: string, target = '/a'): AnonymousVolume => ({
  volumesId: 'v',
  slot,
  target,
  claim,
});
const withSpec = (currentSpec: StackServiceSpec, status: StackServiceStatus = {}, input: Partial<PlanInput> = {}) =>
  observed(stackService(currentSpec, { acceptedGeneration: 2, currentSpec, ...status }), input);

await t.test(
  'advanceRollout gives a replacement replica the anonymous volume that its predecessor had mounted at the same path',
  async (t) => {
    const anonymousVolumes = [volume('1', 'first'), volume('2', 'second')];
    const named = (mount: object = {}, fields: Omit<StackServiceSpec, 'task'> = {}) => ({
      previousSpec: spec({ retention, mounts: [{ type: 'volume', source: 'data', target: '/a', ...mount }] }, fields),
    });
    const cases: readonly (readonly [string, PlanInput, string | undefined])[] = [
      ['each replica gets its own', withSpec(kept({ replicas: 2 })), 'web-1-NEW web-2-NEW'],
      ['a global service has one for all nodes', withSpec(kept({ mode: 'global' })), 'web-node-NEW'],
      ['scaling up adds one', withSpec(kept({ replicas: 3 }), { anonymousVolumes }), 'first second web-3-NEW'],
      [
        'scaling down leaves one dangling',
        withSpec(kept(), { anonymousVolumes, update: { ...since('completed'), completedAt: now } }),
        'first',
      ],
      ['renewing leaves all dangling', withSpec(kept({}, 'new'), { anonymousVolumes }), 'web-1-NEW'],
      [
        'renewed volumes stay recorded until the update has ended',
        withSpec(kept({}, 'new'), { anonymousVolumes, update: since('paused') }),
        'first second web-1-NEW',
      ],
      [
        'a named volume is handed on to the replicas that had it',
        withSpec(kept({ replicas: 2 }), named()),
        'named:data web-2-NEW',
      ],
      [
        'a global service inherits a named volume too',
        withSpec(kept({ mode: 'global' }), named({}, { mode: 'global' })),
        'named:data',
      ],
      [
        'a replica does not inherit the named volume of a global service',
        withSpec(kept(), named({}, { mode: 'global' })),
        'web-1-NEW',
      ],
      ['a named volume is not inherited if the volumes are renewed', withSpec(kept({}, 'new'), named()), 'web-1-NEW'],
      [
        'a named volume is not inherited if only a subpath was mounted',
        withSpec(kept(), named({ subPath: 's' })),
        'web-1-NEW',
      ],
      ['a bind mount is not handed on', withSpec(kept(), named({ type: 'bind' })), 'web-1-NEW'],
      ['nothing is inherited from a service without retention', withSpec(kept(), { previousSpec: v1 }), 'web-1-NEW'],
      [
        'a service without anonymous volumes has no record',
        withSpec(spec({ retention }), { anonymousVolumes }),
        undefined,
      ],
      [
        'a job leaves the record as it is',
        withSpec(kept({ mode: 'replicated-job' }), { anonymousVolumes }),
        'first second',
      ],
    ];
    for (const [title, input, claims] of cases) {
      const names = advanceRollout(input).anonymousVolumes?.map(({ claim, isNamed }) =>
        isNamed ? `named:${claim}` : claim.replace(/-[0-9a-f]{8}$/, '-NEW'),
      );
      t.equal(names?.join(' '), claims, title);
    }
    const input = withSpec(kept());
    const later = { ...input.service, metadata: { ...input.service.metadata, generation: 3 } };
    t.not(
      advanceRollout({ ...input, service: later }).anonymousVolumes?.[0]?.claim,
      advanceRollout(input).anonymousVolumes?.[0]?.claim,
      'a dangling claim is never used again',
    );
  },
);

await t.test(
  'advanceRollout allocates claims for the image VOLUME directories that pods report, unless the task already mounts that path',
  async (t) => {
    const reporting = (...paths: readonly string[]) => ({
      pods: [pod(container({ state: { waiting: missingImageVolumes.describe(paths) } }))],
    });
    const { imageVolumes, anonymousVolumes } = advanceRollout(
      withSpec(kept(), { imageVolumes: ['/z'] }, reporting('/t', '/b', '/z')),
    );
    t.strictSame(
      [imageVolumes, anonymousVolumes?.map(({ target }) => target)],
      [
        ['/b', '/t', '/z'],
        ['/a', '/b', '/z'],
      ],
    );
    t.equal(advanceRollout(withSpec(kept())).imageVolumes, undefined);
    const many = (count: number) => reporting(...Array.from({ length: count }, (_, index) => `/${index}`));
    const recorded = (count: number) =>
      advanceRollout(withSpec(kept({ replicas: 500 }), { imageVolumes: ['/z'] }, many(count))).imageVolumes?.length;
    t.strictSame([recorded(8), recorded(9)], [9, 1], 'too many leave the record as it was');
  },
);

await t.test(
  'each replica mounts the anonymous volume claims recorded in the status, and the claims are created without an owner reference',
  async (t) => {
    const volumes = {
      imageVolumes: ['/b', '/t'],
      anonymousVolumes: [
        volume('2', 'a2'),
        { ...volume('2', 'data', '/b'), isNamed: true },
        volume('node', 'everywhere'),
      ],
    };
    const mounted = (of: StackServiceSpec, slot?: string) => {
      const {
        metadata,
        spec: { volumes: all = [] },
      } = buildPodTemplate({ ...subject(of), volumes }, slot);
      const { imageVolumes, replica } = dockerOptionsOf({ metadata });
      return [
        all.map(({ persistentVolumeClaim }) => persistentVolumeClaim?.claimName ?? '-').join(' '),
        imageVolumes,
        replica?.isPerNode,
      ];
    };
    t.strictSame(mounted(kept({ replicas: 2 }), '2'), ['a2 - n data', ['/b'], undefined]);
    t.strictSame(mounted(kept({ mode: 'global' })), ['everywhere - n -', ['/b'], true]);
    const claim = (name: string, slot: string, annotations: object = {}) => ({
      apiVersion: 'v1',
      kind: 'PersistentVolumeClaim',
      metadata: {
        namespace: 'shop',
        name,
        labels: {
          'compose.flotilla.dev/service': 'web',
          'compose.flotilla.dev/slot': slot,
          'compose.flotilla.dev/anonymous': 'true',
        },
        annotations: { 'compose.flotilla.dev/target': '/a', ...annotations },
      },
      spec: { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '1Gi' } } },
    });
    t.strictSame(planStackService(withSpec(kept(), volumes)).claims, [
      claim('a2', '2'),
      claim('everywhere', 'node', { 'flotilla.dev/volume-per-node': 'true' }),
    ]);
    t.strictSame(planStackService(withSpec(v1)).claims, []);
  },
);
