/** These tests check whether `compose up` restarts or recreates an existing service, or leaves it unchanged. */
import t from 'tap';
import type { Pod } from '@flotilla/api';
import type { StackServiceSpec, StackServiceStatus, UpdateStatus } from '@flotilla/compose';
import type { ServiceState } from '@flotilla/compose/project';
import {
  type RecreationOptions,
  findSpecToKeep,
  runningSpec,
  specAfterUp,
  stoppedSpec,
} from '../../../dist/project/cluster/recreation.js';
import { pod, podStatus } from '../../support/objects.ts';

const file: StackServiceSpec = { task: { image: 'db:1' } };
const changed: StackServiceSpec = { task: { image: 'db:2' } };
const retention = { containerId: 'c', volumesId: 'v' };
const stored: StackServiceSpec = { task: { ...file.task, forceUpdate: 0, retention } };
const stopped = { ...stored, stopped: true };

function stateOf(spec: StackServiceSpec, status: StackServiceStatus = {}, podPhases = ['Running']): ServiceState {
  const inPhase = (phase: string): Pod => ({
    apiVersion: 'v1',
    kind: 'Pod',
    metadata: { name: 'db' },
    spec: { containers: [], nodeName: 'n1' },
    status: { phase },
  });
  const metadata = { name: 'db', annotations: { 'compose.flotilla.dev/project-name': 'shop' } };
  return { object: { apiVersion: '', kind: '', metadata, spec, status }, pods: podPhases.map(inPhase) };
}

function outcomeOf({ task }: StackServiceSpec): string {
  if (task.retention?.volumesId !== retention.volumesId) return 'renewed';
  if (task.retention.containerId !== retention.containerId) return 'recreated';
  return task.forceUpdate === 0 ? 'unchanged' : 'restarted';
}

const plain: RecreationOptions = { recreate: 'changed', renewsVolumes: false, followsDependency: false };
const running = stateOf(stored);
const withTask = (task: Partial<StackServiceSpec['task']>): StackServiceSpec => ({ task: { ...file.task, ...task } });
const keepId = { 'flotilla.dev/keep-id': 'true' };
const update = (state: UpdateStatus['state']): UpdateStatus => ({ state, message: '', startedAt: '' });
const rolledBackTo = (currentSpec: StackServiceSpec) => ({ update: update('rollback_completed'), currentSpec });
const cases: readonly [string, StackServiceSpec, ServiceState, Partial<RecreationOptions>, string][] = [
  ['the same file', file, running, {}, 'unchanged'],
  ['a different number of replicas', { ...file, replicas: 3 }, running, {}, 'unchanged'],
  ['another pull policy', { task: { ...file.task, pullPolicy: 'Always' } }, running, {}, 'unchanged'],
  ['another image', changed, running, {}, 'recreated'],
  ['another port', { ...file, ports: [{ target: 80 }] }, running, {}, 'recreated'],
  ['a newly added key', withTask({ init: true }), running, {}, 'recreated'],
  ['the keep-id annotation added', withTask({ labels: keepId }), running, {}, 'restarted'],
  [
    'the keep-id annotation and another label added',
    withTask({ labels: { ...keepId, a: 'b' } }),
    running,
    {},
    'recreated',
  ],
  ['a stopped service', file, stateOf(stopped), {}, 'restarted'],
  ['a stopped service whose definition has changed', changed, stateOf(stopped), {}, 'recreated'],
  ['a service that has exited', file, stateOf(stored, { phase: 'Completed' }), {}, 'restarted'],
  ['a service that has failed', file, stateOf(stored, { phase: 'Failed' }), {}, 'restarted'],
  ['a service that keeps crashing', file, { ...running, pods: [pod(podStatus.crashing())] }, {}, 'restarted'],
  ['a service whose update has completed', file, stateOf(stored, { update: update('completed') }), {}, 'unchanged'],
  ['a service whose update is paused', file, stateOf(stored, { update: update('paused') }), {}, 'restarted'],
  ['a service whose update was rolled back', file, stateOf(stored, rolledBackTo(changed)), {}, 'restarted'],
  ['the file whose spec a rollback has restored', file, stateOf(stored, rolledBackTo(stored)), {}, 'unchanged'],
  ['a replaced dependency that has restart: true', file, running, { followsDependency: true }, 'restarted'],
  ['--force-recreate', file, running, { recreate: 'always' }, 'recreated'],
  ['--no-recreate', changed, running, { recreate: 'never' }, 'unchanged'],
  ['--no-recreate on a stopped service', changed, stateOf(stopped), { recreate: 'never' }, 'restarted'],
  ['--renew-anon-volumes', file, running, { recreate: 'always', renewsVolumes: true }, 'renewed'],
  ['--renew-anon-volumes aimed at another service', file, running, { renewsVolumes: true }, 'unchanged'],
];

for (const [name, wanted, present, options, outcome] of cases) {
  await t.test(`compose up with ${name} leaves the existing service ${outcome}`, async (t) => {
    const spec = specAfterUp(wanted, present, { ...plain, ...options });
    t.equal(outcomeOf(spec), outcome);
    t.notOk(spec.stopped);
  });
}

await t.test('a service that compose up restarts prefers the nodes that store its writable layers', async (t) => {
  t.same(specAfterUp(file, running, { ...plain, followsDependency: true }).task.retention?.nodes, { 1: 'n1' });
});

await t.test(
  'specAfterUp increments forceUpdate to restart or recreate a service, and gives a new service random IDs for its container and volume data',
  async (t) => {
    const present = stateOf({ task: { ...stored.task, forceUpdate: 4 } });
    t.equal(specAfterUp(changed, present, plain).task.forceUpdate, 5);
    t.equal(specAfterUp(file, present, { ...plain, followsDependency: true }).task.forceUpdate, 5);
    const { task } = specAfterUp(file, undefined, plain);
    t.match(task, {
      image: 'db:1',
      forceUpdate: 0,
      retention: { containerId: /^[0-9a-f]{10}$/, volumesId: /^[0-9a-f]{10}$/ },
    });
  },
);

await t.test(
  'after a rollback, compose up and compose stop build on the service definition that is running, not on the one that failed',
  async (t) => {
    const rejected = { task: { image: 'db:3', retention: { containerId: 'x', volumesId: 'x' } } };
    const present = stateOf(rejected, rolledBackTo(stored), []);
    t.equal(outcomeOf(specAfterUp(changed, present, plain)), 'recreated');
    t.strictSame(stoppedSpec(present), stopped);
    t.equal(runningSpec(stateOf(rejected, { update: update('paused'), currentSpec: stored }).object), rejected);
  },
);

await t.test(
  "stoppedSpec records which nodes ran a service's pods, and generates IDs for the service's container and volume data if it has none",
  async (t) => {
    const pods = ['n2', undefined, 'n1', 'n2'].map((nodeName, index) => ({
      ...pod({}),
      metadata: { name: `p${index}` },
      spec: { containers: [], nodeName },
    }));
    t.strictSame(stoppedSpec({ ...running, pods }).task.retention, {
      ...retention,
      nodes: { 1: 'n2', 3: 'n1', 4: 'n2' },
    });
    t.match(stoppedSpec(stateOf(file)).task.retention, { containerId: /^\w{10}$/, volumesId: /^\w{10}$/ });
  },
);

await t.test('a service whose dependency fails keeps the replicas that `up` was to recreate', async (t) => {
  const recreated = withTask({ forceUpdate: 1, retention: { ...retention, containerId: 'new' } });
  const restarted = withTask({ forceUpdate: 1, retention });
  for (const [title, next, currentSpec, phases, isKept] of [
    ['it is new', stored, undefined, [], false],
    ['it has never run', recreated, stopped, [], false],
    ['it is stopped', recreated, stoppedSpec(running), [], true],
    ['it is running', recreated, stored, ['Running'], true],
    ['it is scaled up', { ...stored, replicas: 2 }, stored, ['Running'], true],
    ['it has exited', restarted, stored, ['Succeeded'], true],
    ['it restarts with its dependency', restarted, stored, ['Running'], false],
  ] as const)
    t.equal(findSpecToKeep(stateOf(next, { currentSpec }, [...phases])), isKept ? currentSpec : undefined, title);
});
