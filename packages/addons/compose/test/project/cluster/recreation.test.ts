/** The changes that `up` makes to a service that exists. */
import t from 'tap';
import type { Pod } from '@flotilla/api';
import type { StackServiceSpec, StackServiceStatus } from '@flotilla/compose';
import type { ServiceState } from '@flotilla/compose/project';
import { type RecreationOptions, checkDataOutlivesPods, specAfterUp } from '../../../dist/project/cluster/recreation.js';

const file: StackServiceSpec = { task: { image: 'db:1' } };
const changed: StackServiceSpec = { task: { image: 'db:2' } };
const retention = { containerId: 'c', volumesId: 'v' };
const stored: StackServiceSpec = { task: { ...file.task, forceUpdate: 0, retention } };
const stopped = { ...stored, stopped: true };

function stateOf(spec: StackServiceSpec, status: StackServiceStatus = {}, podPhases = ['Running']): ServiceState {
  const pod = (phase: string): Pod => ({
    apiVersion: 'v1',
    kind: 'Pod',
    metadata: { name: 'db' },
    spec: { containers: [], nodeName: 'n1' },
    status: { phase },
  });
  return { object: { apiVersion: '', kind: '', metadata: { name: 'db' }, spec, status }, pods: podPhases.map(pod) };
}

function outcomeOf({ task }: StackServiceSpec): string {
  if (task.retention?.volumesId !== retention.volumesId) return 'renewed';
  if (task.retention.containerId !== retention.containerId) return 'recreated';
  return task.forceUpdate === 0 ? 'unchanged' : 'restarted';
}

const plain: RecreationOptions = { recreate: 'changed', renewsVolumes: false, followsDependency: false };
const running = stateOf(stored);
const cases: readonly [string, StackServiceSpec, ServiceState, Partial<RecreationOptions>, string][] = [
  ['the same file', file, running, {}, 'unchanged'],
  ['another number of replicas', { ...file, replicas: 3 }, running, {}, 'unchanged'],
  ['another pull policy', { task: { ...file.task, pullPolicy: 'Always' } }, running, {}, 'unchanged'],
  ['another image', changed, running, {}, 'recreated'],
  ['another port', { ...file, ports: [{ target: 80 }] }, running, {}, 'recreated'],
  ['a stopped service', file, stateOf(stopped), {}, 'restarted'],
  ['a stopped service that has changed', changed, stateOf(stopped), {}, 'recreated'],
  ['a service that has exited', file, stateOf(stored, { phase: 'Completed' }), {}, 'restarted'],
  ['a dependency with restart: true', file, running, { followsDependency: true }, 'restarted'],
  ['--force-recreate', file, running, { recreate: 'always' }, 'recreated'],
  ['--no-recreate', changed, running, { recreate: 'never' }, 'unchanged'],
  ['--no-recreate on a stopped service', changed, stateOf(stopped), { recreate: 'never' }, 'restarted'],
  ['--renew-anon-volumes', file, running, { recreate: 'always', renewsVolumes: true }, 'renewed'],
  ['--renew-anon-volumes for another service', file, running, { renewsVolumes: true }, 'unchanged'],
];

for (const [name, wanted, present, options, outcome] of cases) {
  await t.test(`up with ${name} leaves it ${outcome}`, async (t) => {
    const spec = specAfterUp(wanted, present, { ...plain, ...options });
    t.equal(outcomeOf(spec), outcome);
    t.notOk(spec.stopped);
  });
}

await t.test('a restarted service prefers the nodes that have its files', async (t) => {
  t.same(specAfterUp(file, running, { ...plain, followsDependency: true }).task.retention?.nodes, ['n1']);
});

await t.test('the pods of an earlier version are not replaced without a word', async (t) => {
  const earlier = { task: { ...file.task, forceUpdate: 0 } };
  const withVolume = { task: { ...earlier.task, mounts: [{ type: 'volume', target: '/data' } as const] } };
  const refusal = { code: 'COMPOSE_DATA_AT_RISK', message: /up --renew-anon-volumes db/ };
  t.strictSame(specAfterUp(file, stateOf(earlier), plain), earlier, 'the same file leaves them running');
  t.throws(() => checkDataOutlivesPods('db', stateOf(earlier)), refusal);
  t.throws(() => checkDataOutlivesPods('db', stateOf(withVolume, {}, ['Failed'])), refusal);
  t.doesNotThrow(() => checkDataOutlivesPods('db', stateOf(earlier, {}, ['Succeeded'])));
  t.doesNotThrow(() => checkDataOutlivesPods('db', running));
});
