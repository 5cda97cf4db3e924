/**
 * Tests the capacity controller's API requests and Events in detail, and how it handles requests that the API server
 * rejects. `capacity.test.ts` tests the add-on's features at a higher level.
 */
import t from 'tap';
import {
  conflict,
  deployments,
  events,
  forbidden,
  invalidField,
  invalidObject,
  nodes,
  notFound,
  pods,
} from '@flotilla/api';
import { verticalPodAutoscalers, withdrawOffers } from '@flotilla/capacity';
import { rights, startCell } from './cell.ts';

type Cell = Awaited<ReturnType<typeof startCell>>;

const small = { resources: { requests: { cpu: '100m', memory: '100Mi' } } };
const restarting = { ...small, resizePolicy: [{ resourceName: 'memory', restartPolicy: 'RestartContainer' }] };
const busy = { cpu: '10m', memory: '150Mi' };
const alone = { updatePolicy: { minReplicas: 1 } };
const merge = (body: object) => ({ type: 'application/merge-patch+json', body }) as const;

async function listEvents({ client }: Cell): Promise<readonly string[]> {
  const { items } = await client.resource(events).list();
  return items.map(
    ({ source, involvedObject, type, reason, message }) =>
      `${source?.component} on ${involvedObject.name}: ${type} ${reason}: ${message}`,
  );
}

const podWrites = ({ calls }: Cell) => calls.filter((call) => /^(create|update|patch|delete) pods/.test(call));

await t.test(
  "the capacity controller's RBAC rules allow it to change pods only by resize, eviction, status patch or deletion",
  async (t) => {
    const scales = ['deployments', 'statefulsets', 'replicasets', 'replicationcontrollers'].flatMap((kind) => [
      `get ${kind}/scale`,
      `get ${kind}/scale.apps`,
    ]);
    const watched = ['verticalpodautoscalers.autoscaling.k8s.io', 'limitranges', 'nodes', 'pods'].flatMap((kind) => [
      `list ${kind}`,
      `watch ${kind}`,
    ]);
    const writes = [
      'update verticalpodautoscalers/status.autoscaling.k8s.io',
      'patch nodes/status',
      'create events',
      'patch events',
      'update events',
    ];
    const ofPods = [
      'list pods.metrics.k8s.io',
      'update pods/resize',
      'create pods/eviction',
      'patch pods/status',
      'delete pods',
    ];
    t.strictSame(rights.toSorted(), [...scales, ...watched, ...writes, ...ofPods].toSorted());
  },
);

await t.test(
  'the capacity controller dry-runs a disruptive update first, and records an Event on each pod that it updates',
  async (t) => {
    const resized = 'InPlaceResizedByVPA: Pod was resized in place';
    const [resize, evict] = ['update pods/resize', 'create pods/eviction'];
    const cases = [
      [small, [resize], resized],
      [restarting, [`${evict} (dry run)`, `${resize} (dry run)`, resize], resized],
      [{}, [`${resize} (dry run)`, `${evict} (dry run)`, evict], 'EvictedByVPA: Pod was evicted'],
    ] as const;
    for (const [container, calls, event] of cases) {
      const cell = await startCell(t);
      await cell.addPod('a', container);
      await cell.addAutoscaler(alone);
      cell.usage.set('a', busy);
      await cell.minutes(0.5);
      t.strictSame(
        [podWrites(cell), await listEvents(cell)],
        [calls, [`capacity-controller on a: Normal ${event} to apply the recommendation of web`]],
      );
    }
  },
);

await t.test(
  'the capacity controller reports rejected resizes as Events, ignores conflicts, and does not evict for a size that a quota denies',
  async (t) => {
    const pod = { group: '', resource: 'pods' };
    const [quota, invalid] = [
      forbidden(pod, 'a', 'quota'),
      invalidObject({ group: '', kind: 'Pod' }, 'a', [invalidField('spec', 1, 'no')]),
    ];
    const failed = ({ message }: Error) =>
      `capacity-controller on web: Warning UpdateFailed: Failed to update pod a: ${message}`;
    const evicted = 'capacity-controller on a: Normal EvictedByVPA: Pod was evicted to apply the recommendation of web';
    const cases = [
      [small, 'update pods/resize', invalid, [failed(invalid)]],
      [small, 'update pods/resize', conflict(pod, 'a'), []],
      [small, 'update pods/resize', notFound(pod, 'a'), []],
      [small, 'update pods/resize', new Error('unreachable'), []],
      [{}, 'update pods/resize (dry run)', quota, [failed(quota)]],
      [{}, 'update pods/resize (dry run)', invalid, [evicted]],
    ] as const;
    for (const [container, call, error, expected] of cases) {
      const cell = await startCell(t);
      cell.faults.set(call, error);
      await cell.addPod('a', container);
      await cell.addAutoscaler(alone);
      cell.usage.set('a', busy);
      await cell.minutes(0.3);
      t.strictSame(await listEvents(cell), expected, error.message);
      t.equal(
        cell.calls.filter((one) => one === call).length > 1,
        error.message === 'unreachable',
        'only an outage is retried before the next round',
      );
    }
  },
);

await t.test(
  "a VerticalPodAutoscaler evicts a Deployment's pods only while all replicas are ready, and at most one per minute",
  async (t) => {
    const cell = await startCell(t);
    const labels = { app: 'web' };
    const spec = {
      replicas: 4,
      selector: { matchLabels: labels },
      template: { metadata: { labels }, spec: { containers: [{ name: 'main', image: 'none' }] } },
    };
    await cell.client
      .resource(deployments)
      .create({ apiVersion: 'apps/v1', kind: 'Deployment', metadata: { namespace: 'default', name: 'web' }, spec });
    const addReplica = (name: string, container = {}) =>
      cell.addPod(name, container, {}, { kind: 'ReplicaSet', name: 'web-1' });
    for (const name of ['a', 'b', 'c']) await addReplica(name);
    await cell.addAutoscaler({ targetRef: { apiVersion: 'apps/v1', kind: 'Deployment', name: 'web' } });
    cell.usage.set('b', busy);
    await cell.minutes(0.25);
    t.strictSame(await listEvents(cell), [
      'capacity-controller on web: Warning UpdateDeferred: Pods must be restarted to be resized, but not all replicas are ready',
    ]);
    await addReplica('d');
    await cell.minutes(0.25);
    t.strictSame(await cell.terminating(), ['a']);
    await cell.removePod('a');
    await addReplica('e');
    await cell.minutes(0.75);
    t.strictSame(await cell.terminating(), []);
    await cell.minutes(0.25);
    t.strictSame(await cell.terminating(), ['b']);
  },
);

await t.test(
  'the capacity controller evicts pods of two different custom workloads at the same time, without knowing their replica counts',
  async (t) => {
    const cell = await startCell(t);
    for (const name of ['a', 'b']) {
      await cell.addPod(name, {}, {}, { kind: 'StatefulSet', name });
      await cell.addAutoscaler(
        { ...alone, targetRef: { apiVersion: 'example.com/v1', kind: 'StatefulSet', name } },
        name,
      );
      cell.usage.set(name, busy);
    }
    await cell.minutes(0.25);
    t.strictSame(await cell.terminating(), ['a', 'b']);
  },
);

await t.test(
  'a VerticalPodAutoscaler spec change takes effect immediately, and autoscalers in mode Off do not conflict with others',
  async (t) => {
    const cell = await startCell(t);
    const off = { updatePolicy: { updateMode: 'Off' } } as const;
    const capped = (memory: string) => ({
      resourcePolicy: { containerPolicies: [{ containerName: '*', maxAllowed: { memory } }] },
    });
    await cell.addPod('a', small);
    cell.usage.set('a', busy);
    await cell.addAutoscaler(off, 'first');
    await cell.addAutoscaler({ ...capped('110Mi'), recommenders: [] }, 'second');
    await cell.addAutoscaler({ ...off, recommenders: [{ name: 'default' }] }, 'third');
    await cell.addAutoscaler({ recommenders: [{ name: 'mine' }] }, 'within');
    const recommendation = { containerRecommendations: [{ containerName: 'main', target: { memory: '9Gi' } }] };
    await cell.client
      .resource(verticalPodAutoscalers)
      .updateStatus({ ...(await cell.autoscaler('within')), status: { recommendation } });
    await cell.minutes(0.25);
    t.ok((await cell.autoscaler('third')).status?.recommendation);
    t.equal((await cell.resourcesOf('a'))?.requests?.['memory'], '110Mi');
    await cell.client
      .resource(verticalPodAutoscalers)
      .patch({ namespace: 'default', name: 'second' }, merge({ spec: capped('120Mi') }));
    await cell.minutes(0);
    t.equal((await cell.resourcesOf('a'))?.requests?.['memory'], '120Mi');
    cell.calls.length = 0;
    await cell.minutes(0.5);
    t.strictSame(
      cell.calls,
      ['list pods.metrics.k8s.io', 'list pods.metrics.k8s.io'],
      'a round that changes nothing writes nothing',
    );
  },
);

const offered = (cpu: string, memory: string) => ({
  'kubernetes.io/batch-cpu': cpu,
  'kubernetes.io/batch-memory': memory,
});

await t.test(
  'the capacity that a Node offers to batch pods is rounded down to 1 % steps and whole MiB, and drops to zero when withdrawOffers is called',
  async (t) => {
    const cell = await startCell(t);
    const resource = cell.client.resource(nodes);
    const allocatable = { cpu: '50m', memory: '150Mi' };
    await resource.create({
      apiVersion: 'v1',
      kind: 'Node',
      metadata: { name: 'tiny' },
      spec: {},
      status: { allocatable },
    });
    await resource.create({ apiVersion: 'v1', kind: 'Node', metadata: { name: 'new' }, spec: {} });
    await cell.addPod('a', { resources: { requests: { cpu: '1010m', memory: '1500Mi' } } });
    await cell.addPod('finished', { resources: { requests: { cpu: '5' } } });
    await cell.setStatus('finished', { phase: 'Succeeded' });
    await cell.addPod('unscheduled', { resources: { requests: { cpu: '5' } } }, { nodeName: undefined });
    await cell.minutes(0.25);
    const statusOfNode = async (name: string) => (await resource.get({ name })).status;
    t.hasStrict(await statusOfNode('node'), {
      capacity: offered('8400', '93Gi'),
      allocatable: offered('8400', '93Gi'),
    });
    t.hasStrict(await statusOfNode('tiny'), { allocatable: offered('47', '142Mi') });
    t.hasStrict(await statusOfNode('new'), { allocatable: offered('0', '0') });
    await withdrawOffers(cell.client);
    t.strictSame(await cell.offer(), { cpu: '10', memory: '100Gi', ...offered('0', '0') });
  },
);

await t.test(
  'when the metrics API fails, the capacity controller logs a warning and offers only unrequested capacity to batch pods',
  async (t) => {
    const cell = await startCell(t);
    await cell.addPod('a', small);
    cell.usage.set('a', busy);
    await cell.minutes(0.25);
    cell.faults.set('list pods.metrics.k8s.io', new Error('no metrics'));
    await cell.addPod('b', { resources: { requests: { cpu: '5' } } });
    await cell.minutes(0.25);
    t.strictSame(cell.warnings, [['failed to read the usage of pods', { reason: 'no metrics' }]]);
    t.hasStrict(await cell.offer(), offered('4400', '94Gi'));
  },
);

await t.test(
  'a reclaimed batch pod gets a DisruptionTarget condition and an Event, has at most 10 s of grace, and is evicted only once',
  async (t) => {
    const cell = await startCell(t);
    const batch = { resources: { limits: offered('1', '20Gi') } };
    await cell.addPod('production', small);
    await cell.addPod('starting', batch, { terminationGracePeriodSeconds: 3 });
    await cell.setStatus('starting', { phase: 'Pending', startTime: '2026-01-01T00:00:00Z' });
    for (const name of ['running', 'lingering']) await cell.addPod(name, batch);
    await cell.client.resource(pods).delete({ namespace: 'default', name: 'lingering' }, { gracePeriodSeconds: 11 });
    cell.usage.set('production', { cpu: '1', memory: '90Gi' });
    await cell.minutes(1);
    const message = 'Other pods on node node need the memory that this batch pod was lent';
    // The pod `lingering` was already terminating when its eviction shortened its grace period. The shortened period
    // had already elapsed, in which case the API server sets it to 1 s.
    for (const [name, seconds] of [
      ['starting', 3],
      ['running', 10],
      ['lingering', 1],
    ] as const) {
      const { metadata, status } = await cell.pod(name);
      t.equal(metadata.deletionGracePeriodSeconds, seconds);
      t.match(
        status?.conditions?.find(({ type }) => type === 'DisruptionTarget'),
        { status: 'True', reason: 'Reclaimed', message, lastTransitionTime: /Z$/ },
      );
    }
    t.strictSame(
      (await listEvents(cell)).toSorted(),
      ['lingering', 'running', 'starting'].map(
        (name) => `capacity-controller on ${name}: Warning Reclaimed: ${message}`,
      ),
    );
    t.equal(podWrites(cell).length, 6);
  },
);
