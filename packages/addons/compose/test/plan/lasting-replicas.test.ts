/** Tests how long a replica lasts, and what dependents and commands learn about it. */
import t from 'tap';
import { type PodStatus, dockerServiceOptionsOf, imageHealthcheckCondition, missingBindSource } from '@flotilla/api';
import type { StackServiceSpec, StackServiceStatus } from '@flotilla/compose';
import { assessDependencies, assessServiceProgress, listReplicasOf } from '@flotilla/compose/project';
import { planStackService } from '../../dist/plan/plan.js';
import { buildPodTemplate } from '../../dist/plan/pod-template.js';
import { describeReplica } from '../../dist/plan/replicas.js';
import { advanceRollout, dependencyObstacle } from '../../dist/plan/rollout.js';
import { listReplicaIds } from '../../dist/plan/workloads.js';
import { container, observed, pod, podStatus, retention, spec, stackService, subject } from '../support/objects.ts';

const scaled = (replicas: number, more: Partial<StackServiceSpec> = {}) => spec({ retention }, { replicas, ...more });

/** Returns the IDs of the replicas that nodes keep after the controller has accepted these specs in turn. */
function keptAfter(...specs: readonly StackServiceSpec[]): readonly string[] {
  let service = stackService(spec());
  for (const next of specs)
    service = stackService(
      next,
      advanceRollout(observed(stackService(next, { ...service.status, acceptedGeneration: 1 }))),
    );
  return planStackService(observed(service)).objects.flatMap((one) => dockerServiceOptionsOf(one)?.replicas ?? []);
}

function podOf(of: StackServiceSpec, status: PodStatus) {
  const plain = pod(status);
  return { ...plain, metadata: { ...plain.metadata, ...buildPodTemplate(subject(of), '1').metadata, name: 'p' } };
}

await t.test(
  'nodes keep a replica while it is stopped or may be rolled back to, but not once it is scaled away',
  async (t) => {
    const ids = keptAfter(scaled(2));
    t.equal(ids.length, 2);
    t.strictSame(keptAfter(scaled(2), scaled(2, { stopped: true })), ids);
    t.strictSame(keptAfter(scaled(2), scaled(1)), ids.slice(0, 1));
    t.strictSame(
      keptAfter(scaled(2), scaled(1), scaled(2)).map((id) => ids.includes(id)),
      [true, false],
    );
    t.strictSame(
      keptAfter(scaled(2), spec({ retention: { ...retention, containerId: 'new' } }, { replicas: 2 })).slice(2),
      ids,
    );
    t.equal(keptAfter(scaled(3, { mode: 'global' })).length, 1);
    t.strictSame(keptAfter(spec()), [], 'a Swarm task ends with its pod');
  },
);

await t.test('a replica is listed once under the same name and ID, with several pods or with none', async (t) => {
  const of = scaled(1, { replicaName: 'shop-web' });
  const pods = [podOf(of, { phase: 'Failed' }), podOf(of, podStatus.ready())];
  for (const [stopped, some] of [
    [false, pods],
    [true, []],
  ] as const) {
    const replicas = listReplicasOf({ object: stackService({ ...of, stopped }), pods: some });
    t.strictSame(
      replicas.map((one) => [one.name, one.id, one.pod]),
      [['shop-web-1', keptAfter(of)[0], some.at(1)]],
    );
  }
});

await t.test(
  'a dependency without a health check is never healthy, and one that has crashed has started',
  async (t) => {
    const withCheck = (status: string): PodStatus => ({
      ...podStatus.ready(),
      conditions: [
        { type: 'Ready', status: 'True' },
        { type: imageHealthcheckCondition, status },
      ],
    });
    const ended = (reason: string) => container({ state: { terminated: { exitCode: 1, containerID: 'c', reason } } });
    for (const [condition, of, state, expected] of [
      ['healthy', spec(), withCheck('True'), undefined],
      ['healthy', spec(), withCheck('False'), 'Failed'],
      ['healthy', spec({ healthcheck: { test: ['NONE'] } }), podStatus.ready(), 'Failed'],
      ['started', spec(), ended('Error'), undefined],
      ['started', spec(), ended('StartError'), 'Waiting'],
    ] as const) {
      const service = stackService(of, { currentSpec: of, acceptedGeneration: 2 });
      const { status } = planStackService(observed(service, { pods: [podOf(of, state)] }));
      t.equal(dependencyObstacle({ service: 'web', condition }, { ...service, status })?.phase, expected);
    }
  },
);

await t.test(
  'a failed dependency fails `up`, whether the dependent has ended earlier or is still running',
  async (t) => {
    const current = { observedGeneration: 2, acceptedGeneration: 2, revision: 'r' };
    const of = spec({}, { dependsOn: [{ service: 'migrate', condition: 'completed' }] });
    const outcomeWith = (phase: StackServiceStatus['phase']) => {
      const migrate = stackService(spec({ restart: { condition: 'none' } }), { ...current, phase });
      const all = [stackService(of, current), { ...migrate, metadata: { ...migrate.metadata, name: 'migrate' } }];
      const state = new Map(all.map((object) => [object.metadata.name, { object, pods: [] }]));
      return assessDependencies(
        state,
        'web',
        new Map(all.map((written) => [written.metadata.name, { written, until: 'started' }])),
      )?.outcome;
    };
    t.strictSame(
      [outcomeWith('Ready'), outcomeWith('Failed'), outcomeWith('Completed')],
      ['pending', 'failed', undefined],
    );
    const object = stackService(of, { ...current, acceptedGeneration: 1, phase: 'Failed' });
    const state = new Map([['web', { object, pods: [pod({ phase: 'Succeeded' })] }]]);
    t.ok(assessServiceProgress(state, 'web', { written: object, until: 'started' }).isBlocked);
  },
);

await t.test('a task whose bind source is missing has failed', async (t) => {
  const waiting = { reason: 'ContainerCreating', message: missingBindSource.describe('/mnt') };
  t.equal(describeReplica(pod(container({ state: { waiting } })), spec().task, 0).failure, waiting.message);
});

await t.test("a replica's ID, which is its hostname, never consists of digits alone", async (t) => {
  t.strictSame(
    listReplicaIds(subject(scaled(2000))).filter((id) => /^\d+$/.test(id)),
    [],
  );
});
