/**
 * Tests the main features of the capacity add-on, right-sizing and reclamation, by running its controller against an
 * in-memory API server with a manual clock.
 */
import { type PodStatus, limitRanges, timestamp } from '@flotilla/api';
import {
  type UsageHistory,
  batchAmountsIn,
  estimateResourceNeeds,
  findRecommendation,
  verticalPodAutoscalers,
  withSample,
} from '@flotilla/capacity';
import t from 'tap';
import { startCell } from './cell.ts';

const small = { resources: { requests: { cpu: '100m', memory: '100Mi' }, limits: { memory: '200Mi' } } };
const busy = { cpu: '10m', memory: '150Mi' };
const policy = (fields: object) => ({ resourcePolicy: { containerPolicies: [{ containerName: '*', ...fields }] } });
const gibibyte = 2 ** 30;

function oomKilled(atMs: number): PodStatus {
  const lastState = { terminated: { reason: 'OOMKilled', exitCode: 137, finishedAt: timestamp(atMs) } };
  return {
    containerStatuses: [{ name: 'main', image: 'none', imageID: '', ready: false, restartCount: 1, lastState }],
  };
}

t.test(
  'the memory recommendation rises to a usage peak immediately, stays there for a week, and then decays',
  async (t) => {
    let history: UsageHistory | undefined;
    let atMs = 0;
    const after = (days: number, gibibytes: number): number => {
      const usage = { cpu: 100, memory: gibibytes * gibibyte };
      for (let i = 1; i < days * 288; i++) history = withSample(history, usage, (atMs += 300_000));
      history = withSample(history, usage, (atMs += 300_000));
      return Math.round((100 * estimateResourceNeeds(history).memory.target) / gibibyte) / 100;
    };
    t.same(
      [after(0, 1), after(3, 1), after(0, 2), after(7, 1), after(1, 1), after(9, 1)],
      [2.2, 1.1, 2.08, 2.08, 1.56, 1.1],
    );
    after(0, 2);
    atMs += 100 * 86_400_000;
    t.ok(after(0, 1) > 1.9, 'a time without samples does not erase the peak');
  },
);

t.test(
  'the capacity controller resizes a pod in place, and keeps its recommendation across a controller restart',
  async (t) => {
    const cell = await startCell(t);
    await cell.addPod('a', small);
    await cell.addAutoscaler();
    cell.usage.set('a', busy);
    await cell.minutes(0.5);
    t.same(await cell.resourcesOf('a'), { requests: { cpu: '100m', memory: '330Mi' }, limits: { memory: '660Mi' } });
    await cell.restartController();
    cell.usage.set('a', { cpu: '10m', memory: '1Mi' });
    await cell.minutes(2);
    t.match(findRecommendation(await cell.autoscaler(), 'main')?.target['memory'], /^31\dMi$/);
    t.same(await cell.terminating(), []);
  },
);

t.test(
  'an OOM kill raises the memory recommendation immediately and is counted only once, even after a controller restart',
  async (t) => {
    const cell = await startCell(t);
    await cell.addPod('a', small);
    await cell.addAutoscaler();
    await cell.minutes(1);
    await cell.setStatus('a', oomKilled(cell.clock.wallMs()));
    t.match(await cell.resourcesOf('a'), { requests: { memory: '200Mi' } });
    await cell.restartController();
    await cell.minutes(2);
    t.match(await cell.resourcesOf('a'), { requests: { memory: '200Mi' } });
  },
);

const policies = [
  ['Off', { updatePolicy: { updateMode: 'Off' } }, '100Mi', '200Mi'],
  ['Initial', { updatePolicy: { updateMode: 'Initial' } }, '100Mi', '200Mi'],
  ['mode: Off', policy({ mode: 'Off' }), '100Mi', '200Mi'],
  ['controlledResources', policy({ controlledResources: ['cpu'] }), '100Mi', '200Mi'],
  ['RequestsOnly', policy({ controlledValues: 'RequestsOnly' }), '200Mi', '200Mi'],
  ['maxAllowed', policy({ maxAllowed: { memory: '128Mi' } }), '128Mi', '256Mi'],
  ['minAllowed', policy({ minAllowed: { memory: '1Gi' } }), '1Gi', '2Gi'],
  ['the size of the largest node', policy({ minAllowed: { memory: '1Ei' } }), '100Gi', '200Gi'],
] as const;
for (const [name, spec, request, limit] of policies) {
  t.test(
    `the capacity controller honors ${name} when it applies a VerticalPodAutoscaler to a running pod`,
    async (t) => {
      const cell = await startCell(t);
      await cell.addPod('a', small);
      await cell.addAutoscaler(spec);
      cell.usage.set('a', busy);
      await cell.minutes(0.5);
      t.match(await cell.resourcesOf('a'), { requests: { memory: request }, limits: { memory: limit } });
    },
  );
}

const idle = { cpu: '1m', memory: '1Mi' };
const requestsOnly = policy({ controlledValues: 'RequestsOnly' });
for (const [name, item, spec, usage, target] of [
  ['maximum for a container limit', { type: 'Container', max: { memory: '500Mi' } }, {}, busy, '250Mi'],
  ['maximum for a pod', { type: 'Pod', max: { memory: '500Mi' } }, {}, busy, '250Mi'],
  ['minimum for a pod', { type: 'Pod', min: { memory: '90Mi' } }, {}, idle, '90Mi'],
  ['ratio', { type: 'Container', maxLimitRequestRatio: { memory: '2.5' } }, requestsOnly, idle, '80Mi'],
] as const) {
  t.test(`a VerticalPodAutoscaler recommendation stays within a LimitRange's ${name}`, async (t) => {
    const cell = await startCell(t);
    const metadata = { namespace: 'default', name: 'range' };
    await cell.client
      .resource(limitRanges)
      .create({ apiVersion: 'v1', kind: 'LimitRange', metadata, spec: { limits: [item] } });
    await cell.addPod('a', small);
    await cell.addAutoscaler(spec);
    cell.usage.set('a', usage);
    const nextTarget = async () => {
      await cell.minutes(0.5);
      return findRecommendation(await cell.autoscaler(), 'main')?.target['memory'];
    };
    t.equal(await nextTarget(), target);
    await cell.removePod('a');
    t.equal(await nextTarget(), target, 'also while there is no pod');
  });
}

t.test(
  'if a resize would change the QoS class, a VerticalPodAutoscaler evicts the pods one at a time, honoring minReplicas and disruption budgets',
  async (t) => {
    const cell = await startCell(t);
    await cell.addPod('a', {});
    await cell.addAutoscaler();
    cell.usage.set('a', busy);
    await cell.minutes(1);
    t.match(await cell.events(), 'fewer pods than updatePolicy.minReplicas (2)');
    cell.budget.isExhausted = true;
    await cell.addPod('b', {});
    await cell.minutes(11);
    t.match(await cell.events(), 'disruption budget');
    t.same(await cell.terminating(), []);
    cell.budget.isExhausted = false;
    await cell.minutes(3);
    t.equal((await cell.terminating()).length, 1);
  },
);

t.test(
  'a VerticalPodAutoscaler does not evict its only pod just because the pod is unready, but does after an OOM kill',
  async (t) => {
    const cell = await startCell(t);
    await cell.addPod('a', small);
    await cell.setStatus('a', { conditions: [{ type: 'Ready', status: 'False' }] });
    await cell.addAutoscaler({ updatePolicy: { updateMode: 'Recreate' } });
    cell.usage.set('a', busy);
    await cell.minutes(1);
    t.same(await cell.terminating(), []);
    await cell.setStatus('a', oomKilled(cell.clock.wallMs()));
    t.same(await cell.terminating(), ['a']);
  },
);

t.test(
  'a VerticalPodAutoscaler delays a resize that restarts a container until the PodDisruptionBudget allows it',
  async (t) => {
    const cell = await startCell(t);
    await cell.addPod('a', { ...small, resizePolicy: [{ resourceName: 'memory', restartPolicy: 'RestartContainer' }] });
    await cell.addAutoscaler({ updatePolicy: { minReplicas: 1 } });
    cell.usage.set('a', busy);
    cell.budget.isExhausted = true;
    await cell.minutes(2);
    t.match(await cell.resourcesOf('a'), small.resources);
    cell.budget.isExhausted = false;
    await cell.minutes(1.5);
    t.match(await cell.resourcesOf('a'), { requests: { memory: /^3\d\dMi$/ } });
    t.same(await cell.terminating(), []);
  },
);

t.test(
  'the capacity controller restarts pods of two workloads in the same namespace one after the other, because they may share a PodDisruptionBudget',
  async (t) => {
    const cell = await startCell(t);
    const resizePolicy = [{ resourceName: 'memory', restartPolicy: 'RestartContainer' }];
    for (const name of ['a', 'b']) {
      const targetRef = { kind: 'DaemonSet', name };
      await cell.addPod(name, { ...small, resizePolicy }, {}, targetRef);
      await cell.addAutoscaler({ targetRef, updatePolicy: { minReplicas: 1 } }, name);
      cell.usage.set(name, busy);
    }
    const restartsAfter = async (minutes: number) => {
      await cell.minutes(minutes);
      return (await cell.events()).match(/resized in place/g)?.length;
    };
    t.same([await restartsAfter(0.5), await restartsAfter(1)], [1, 2]);
  },
);

t.test(
  'if VerticalPodAutoscalers target both a Deployment and its ReplicaSet, only one of them updates the pods',
  async (t) => {
    const cell = await startCell(t);
    const replicaSet = { kind: 'ReplicaSet', name: 'web-1' };
    await cell.addPod('a', small, {}, replicaSet);
    cell.usage.set('a', busy);
    await cell.addAutoscaler({ targetRef: { kind: 'Deployment', name: 'web' } });
    await cell.addAutoscaler({ targetRef: replicaSet }, 'web-too');
    await cell.minutes(0.5);
    t.match(JSON.stringify((await cell.autoscaler('web-too')).status), 'web already updates ReplicaSet web-1');
  },
);

for (const [updateMode, evicted] of [
  ['InPlace', []],
  ['InPlaceOrRecreate', ['a']],
  ['Recreate', ['a']],
] as const) {
  t.test(
    `a VerticalPodAutoscaler evicts a pod that it cannot resize in place, except in mode InPlace (mode ${updateMode})`,
    async (t) => {
      const cell = await startCell(t);
      await cell.addPod('a', small);
      await cell.addAutoscaler({ updatePolicy: { updateMode, minReplicas: 1 } });
      cell.usage.set('a', busy);
      await cell.minutes(0.5);
      const conditions = [
        { type: 'Ready', status: 'True' },
        { type: 'PodResizePending', status: 'True', reason: 'Infeasible' },
      ];
      if (updateMode !== 'Recreate') await cell.setStatus('a', { conditions });
      await cell.minutes(0.5);
      t.same(await cell.terminating(), evicted);
    },
  );
}

t.test(
  'VerticalPodAutoscaler conditions report an unknown container name, a conflicting autoscaler and a target without pods',
  async (t) => {
    const cell = await startCell(t);
    await cell.addPod('a', small);
    cell.usage.set('a', busy);
    await cell.addAutoscaler(policy({ containerName: 'typo' }));
    await cell.addAutoscaler({}, 'web-too');
    await cell.addAutoscaler({ targetRef: { kind: 'Deployment', name: 'web' } }, 'other');
    await cell.minutes(0.5);
    const conditions = async (name: string) => JSON.stringify((await cell.autoscaler(name)).status?.conditions);
    t.match(await conditions('web'), /no container \W+typo/);
    t.match(await conditions('web-too'), 'web already updates DaemonSet web');
    t.equal((await cell.autoscaler('web-too')).status?.recommendation, undefined);
    t.match(await conditions('other'), 'Deployment web controls no pods');
  },
);

t.test(
  'the capacity controller applies a recommendation that a custom recommender wrote to the VerticalPodAutoscaler status',
  async (t) => {
    const cell = await startCell(t);
    await cell.addPod('a', small);
    cell.usage.set('a', busy);
    await cell.addAutoscaler({ recommenders: [{ name: 'mine' }] });
    const status = { recommendation: { containerRecommendations: [{ containerName: 'main', target: { cpu: '2' } }] } };
    await cell.client.resource(verticalPodAutoscalers).updateStatus({ ...(await cell.autoscaler()), status });
    await cell.minutes(0.5);
    t.same((await cell.resourcesOf('a'))?.requests, { cpu: '2', memory: '100Mi' });
  },
);

const production = { resources: { requests: { cpu: '8', memory: '80Gi' } } };
const batch = { resources: { limits: { 'kubernetes.io/batch-cpu': '2000', 'kubernetes.io/batch-memory': '20Gi' } } };

t.test(
  'the capacity that a node offers to batch pods grows slowly while production pods use little, and shrinks as soon as they use more',
  async (t) => {
    const cell = await startCell(t);
    await cell.addPod('production', production);
    const offerAfter = async (minutes: number): Promise<number> => {
      await cell.minutes(minutes);
      return batchAmountsIn(await cell.offer()).memory / gibibyte;
    };
    cell.usage.set('production', { cpu: '1', memory: '10Gi' });
    t.same([await offerAfter(5), await offerAfter(1), await offerAfter(29)], [15, 16, 49]);
    cell.usage.clear();
    t.equal(await offerAfter(0.25), 15, 'without metrics, the request counts');
    cell.usage.set('production', { cpu: '1', memory: '61Gi' });
    t.equal(await offerAfter(0.25), 27);
  },
);

t.test(
  'the capacity controller evicts only batch pods from an overloaded node: at once if memory is short, and after five minutes if CPU is short',
  async (t) => {
    const cell = await startCell(t);
    await cell.addPod('production', production);
    await cell.addPod('best-effort', {});
    await cell.addPod('old', batch, { terminationGracePeriodSeconds: 1_000_000 });
    await cell.minutes(1);
    await cell.addPod('young', batch);
    await cell.addPod('important', batch, { priority: 5000 });
    cell.budget.isExhausted = true;
    cell.usage.set('production', { cpu: '1', memory: '10Gi' }).set('best-effort', { cpu: '9', memory: '1Gi' });
    await cell.restartController();
    await cell.minutes(6);
    t.same(await cell.terminating(), [], 'neither a new leader nor CPU beyond a request evicts');

    cell.usage.set('production', { cpu: '1', memory: '50Gi' });
    await cell.minutes(0.25);
    t.same(await cell.terminating(), ['young']);
    cell.usage.set('production', { cpu: '7', memory: '50Gi' });
    await cell.minutes(4.75);
    t.same(await cell.terminating(), ['young']);
    await cell.minutes(0.5);
    t.same(await cell.terminating(), ['old', 'young']);
    const { metadata, status } = await cell.pod('old');
    t.equal(metadata.deletionGracePeriodSeconds, 10);
    t.match(
      status?.conditions?.find(({ type }) => type === 'DisruptionTarget'),
      { reason: 'Reclaimed' },
    );

    cell.usage.set('production', { cpu: '10', memory: '200Gi' });
    await cell.minutes(6);
    t.same(await cell.terminating(), ['important', 'old', 'young']);
  },
);

t.test(
  'the capacity controller still evicts other batch pods from an overloaded node when it fails to patch the Node and the first batch pod',
  async (t) => {
    const cell = await startCell(t);
    await cell.addPod('production', production);
    await cell.addPod('first', batch);
    await cell.addPod('second', batch, { priority: 1 });
    cell.locked.add('node').add('first');
    cell.usage.set('production', { cpu: '1', memory: '90Gi' });
    await cell.minutes(0.5);
    t.same(await cell.terminating(), ['second']);
  },
);

t.test(
  'a batch pod that bypassed the scheduler does not cause evictions of other pods before the kubelet has admitted it',
  async (t) => {
    const cell = await startCell(t);
    await cell.addPod('honest', batch);
    const limits = { 'kubernetes.io/batch-cpu': '1', 'kubernetes.io/batch-memory': '100Ti' };
    await cell.addPod('oversized', { resources: { limits } }, { priority: 1 });
    await cell.setStatus('oversized', { phase: 'Pending' });
    await cell.minutes(0.5);
    t.same(await cell.terminating(), []);
  },
);
