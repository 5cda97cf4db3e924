/**
 * Unit tests for applying recommendations: which pods a VerticalPodAutoscaler controls, whether a pod is resized,
 * restarted or evicted, and when a pod may be disrupted.
 */
import t from 'tap';
import type { Container, Pod, PodStatus } from '@flotilla/api';
import { type VerticalPodAutoscaler, podTargetKeys } from '@flotilla/capacity';
import type { Recommendation } from '../../dist/right-sizing/autoscaler.js';
import { isDisruptive, reasonToWait, decidePodUpdate } from '../../dist/right-sizing/updates.js';
import { autoscaler, containerStatus, exit, minutesAgo, nowMs, pod, ready } from '../objects.ts';

type Spec = Partial<VerticalPodAutoscaler['spec']>;

const requesting = (cpu: string, limit?: string): Partial<Container> => ({
  resources: { requests: { cpu }, ...(limit && { limits: { cpu: limit } }) },
});
const restartsFor = (resourceName: string) => ({
  resizePolicy: ['cpu', 'memory'].map((name) => ({
    resourceName: name,
    restartPolicy: name === resourceName ? 'RestartContainer' : 'NotRequired',
  })),
});
const oomKilled = {
  containerStatuses: [containerStatus({ name: 'side' }), containerStatus({ lastState: exit('OOMKilled', 1) })],
};
const pending = (reason: string, minutes: number): PodStatus => ({
  conditions: [
    ...(ready.conditions ?? []),
    { type: 'PodResizePending', status: 'True', reason, lastTransitionTime: minutesAgo(minutes) },
  ],
});

function recommending(recommendation: Omit<Recommendation, 'containerName'>, spec: Spec = {}): VerticalPodAutoscaler {
  const containerRecommendations = [
    { containerName: 'other', target: { cpu: '9' } },
    { containerName: 'main', ...recommendation },
  ];
  return autoscaler(spec, { recommendation: { containerRecommendations } });
}

await t.test(
  "podTargetKeys returns a pod's controller, and the parent Deployment or CronJob derived from the controller's name",
  async (t) => {
    const owned = (kind: string, name: string, labels?: Record<string, string>, container: Partial<Container> = {}) =>
      pod([container], null, {
        labels,
        ownerReferences: [{ apiVersion: 'apps/v1', kind, name, uid: 'a', controller: true }],
      });
    const hashed = { 'pod-template-hash': 'abc' };
    const withPodResources = owned('DaemonSet', 'web');
    const cases: readonly (readonly [string, Pod, ...string[]])[] = [
      ['a pod without a controller', pod([{}])],
      ["a Deployment's pod", owned('ReplicaSet', 'my-web-abc', hashed), 'ReplicaSet/my-web-abc', 'Deployment/my-web'],
      ["a plain ReplicaSet's pod", owned('ReplicaSet', 'web-abc'), 'ReplicaSet/web-abc'],
      ['a ReplicaSet without a suffix', owned('ReplicaSet', 'abc', hashed), 'ReplicaSet/abc'],
      ['another kind with that label', owned('StatefulSet', 'web-abc', hashed), 'StatefulSet/web-abc'],
      ["a CronJob's pod", owned('Job', 'report-29453760'), 'Job/report-29453760', 'CronJob/report'],
      ...['report-2945376', 'report-x29453760', 'report-29453760x'].map(
        (name) => [`the Job ${name}`, owned('Job', name), `Job/${name}`] as const,
      ),
      ['another kind with that suffix', owned('DaemonSet', 'report-29453760'), 'DaemonSet/report-29453760'],
      ['a batch pod', owned('Job', 'report', {}, { resources: { requests: { 'kubernetes.io/batch-cpu': '1' } } })],
      [
        'a pod with pod-level resources',
        { ...withPodResources, spec: { ...withPodResources.spec, resources: { limits: { cpu: '1' } } } },
      ],
    ];
    for (const [title, one, ...targets] of cases)
      t.strictSame(
        podTargetKeys(one),
        targets.map((target) => `shop/${target}`),
        title,
      );
  },
);

await t.test(
  'decidePodUpdate sets a request that is outside the recommended bounds to the target, and scales the limit in proportion',
  async (t) => {
    const bounded = { target: { cpu: '200m' }, lowerBound: { cpu: '150m' }, upperBound: { cpu: '300m' } };
    const requestsOnly = {
      resourcePolicy: { containerPolicies: [{ containerName: '*', controlledValues: 'RequestsOnly' }] },
    } as const;
    const both = (cpu: string, memory: string) => ({
      resources: { requests: { cpu, memory }, limits: { memory, 'example.com/a': '1' } },
    });
    const cases: readonly (readonly [
      string,
      VerticalPodAutoscaler,
      Partial<Container>,
      Partial<Container> | undefined,
    ])[] = [
      ['no status', autoscaler(), requesting('1m'), undefined],
      ['no recommendation', autoscaler({}, { recommendation: {} }), requesting('1m'), undefined],
      ['at the lower bound', recommending(bounded), requesting('150m'), undefined],
      ['at the upper bound', recommending(bounded), requesting('300m'), undefined],
      ['below the bounds', recommending(bounded), requesting('149m'), requesting('200m')],
      ['above the bounds', recommending(bounded), requesting('301m'), requesting('200m')],
      [
        'bounds for another resource only',
        recommending({ ...bounded, lowerBound: { memory: '1' }, upperBound: { memory: '2' } }),
        requesting('1m'),
        undefined,
      ],
      ['bounds without a target', recommending({ ...bounded, target: {} }), requesting('1m'), undefined],
      ['a limit', recommending(bounded), requesting('100m', '115m'), requesting('200m', '230m')],
      ['a limit without a request', recommending(bounded), requesting('0', '120m'), requesting('120m', '120m')],
      [
        'a limit that stays',
        recommending(bounded, requestsOnly),
        requesting('100m', '500m'),
        requesting('200m', '500m'),
      ],
      [
        'a limit that stays and caps',
        recommending(bounded, requestsOnly),
        requesting('100m', '120m'),
        requesting('120m', '120m'),
      ],
      ['a request at a limit that stays', recommending(bounded, requestsOnly), requesting('120m', '120m'), undefined],
      ['both resources', recommending({ target: { cpu: '2', memory: '2Gi' } }), both('1', '1Gi'), both('2', '2Gi')],
    ];
    for (const [title, of, container, sized] of cases) {
      const side = { name: 'side', ...requesting('1m') };
      t.strictSame(
        decidePodUpdate(of, pod([side, container]), nowMs)?.containers,
        sized && pod([side, sized]).spec.containers,
        title,
      );
    }
  },
);

await t.test(
  "decidePodUpdate chooses between resize, restart and eviction according to the autoscaler's updateMode",
  async (t) => {
    const modes = [undefined, 'InPlaceOrRecreate', 'InPlace', 'Recreate', 'Initial', 'Off'] as const;
    const side = { name: 'side', ...requesting('1m') };
    const [small, right] = [requesting('100m'), requesting('1100m')];
    const young = (minutes: number, status = ready) => pod([{}], status, { creationTimestamp: minutesAgo(minutes) });
    /**
     * Each case ends with the expected update method (`-` for none) in three modes: the default or InPlaceOrRecreate,
     * then InPlace, then Recreate.
     */
    const cases: readonly (readonly [string, Pod, string])[] = [
      ['a large change', pod([side, small]), 'resize resize evict'],
      ['a change of 10 %', pod([requesting('1')]), 'resize resize evict'],
      ['a smaller change', pod([requesting('1001m')]), 'resize resize -'],
      ['a large decrease', pod([requesting('2')], null), 'resize resize evict'],
      ['no change', pod([right], null), '- - -'],
      ['a resize that restarts', pod([side, { ...small, ...restartsFor('cpu') }]), 'restart restart evict'],
      ['a small resize that would restart', pod([{ ...requesting('1001m'), ...restartsFor('cpu') }]), '- - -'],
      ['a restart for the other resource', pod([{ ...small, ...restartsFor('memory') }]), 'resize resize evict'],
      ['another QoS class', pod([{}]), 'evict - evict'],
      ['a size that the node does not have', pod([right], pending('Infeasible', 0)), 'evict - evict'],
      ['a resize that is deferred for less than five minutes', pod([right], pending('Deferred', 4.9)), '- - -'],
      ['a resize that is deferred for five minutes', pod([right], pending('Deferred', 5)), 'evict - evict'],
      ['a pod of less than ten minutes', young(9.9), '- - -'],
      ['a pod of ten minutes', young(10), 'evict - evict'],
      ['a young pod that was OOM-killed', young(1, oomKilled), 'evict - evict'],
      ['a finished pod', pod([small], { phase: 'Succeeded' }), '- - -'],
      ['a terminating pod', pod([small], ready, { deletionTimestamp: minutesAgo(0) }), '- - -'],
    ];
    for (const [title, one, expected] of cases) {
      const methods = modes.map(
        (updateMode) =>
          decidePodUpdate(
            recommending({ target: { cpu: '1100m' } }, updateMode && { updatePolicy: { updateMode } }),
            one,
            nowMs,
          )?.method ?? '-',
      );
      t.equal(methods.join(' '), `${expected.split(' ')[0]} ${expected} - -`, title);
    }
    const of = recommending({ target: { cpu: '1' } });
    const asYoung = { ...of, metadata: { ...of.metadata, creationTimestamp: minutesAgo(1) } };
    t.equal(
      decidePodUpdate(asYoung, young(1), nowMs)?.method,
      'evict',
      'a pod that is not younger than its autoscaler has no grace',
    );
    const twice = recommending({ target: { cpu: '1', memory: '101Mi' } });
    const mixed = pod([{ resources: { requests: { cpu: '100m', memory: '100Mi' } }, ...restartsFor('memory') }]);
    t.equal(decidePodUpdate(twice, mixed, nowMs)?.method, 'restart', 'one large change is enough');
  },
);

await t.test(
  'isDisruptive is true for a restart or eviction, unless the pod is unscheduled or is unready after an OOM kill',
  async (t) => {
    const unready = {
      conditions: [
        { type: 'PodScheduled', status: 'True' },
        { type: 'Ready', status: 'False' },
      ],
    };
    const cases = [
      ['a resize', 'resize', pod([{}]), false],
      ['a ready pod', 'restart', pod([{}]), true],
      ['a pod without a status', 'evict', pod([{}], null), true],
      ['a pod that is ready after an OOM kill', 'evict', pod([{}], { ...ready, ...oomKilled }), true],
      ['a pod that is down after an OOM kill', 'evict', pod([{}], { ...unready, ...oomKilled }), false],
      ['a pod without a node', 'evict', { ...pod([{}]), spec: { containers: [] } }, false],
    ] as const;
    for (const [title, method, one, expected] of cases)
      t.equal(isDisruptive({ pod: one, containers: [], method }), expected, title);
  },
);

await t.test(
  'reasonToWait allows disrupting a pod only if all replicas are ready and there are at least minReplicas of them',
  async (t) => {
    const up = pod([{}]);
    const [few, notReady] = ['there are fewer pods than updatePolicy.minReplicas (2)', 'not all replicas are ready'];
    const resizing = (actual: Partial<Container>, status: PodStatus = ready, policy = restartsFor('cpu')) =>
      pod([{ name: 'side' }, { ...requesting('2'), ...policy }], {
        ...status,
        containerStatuses: [containerStatus({ name: 'side' }), containerStatus({ resources: actual.resources })],
      });
    const cases: readonly (readonly [string, readonly Pod[], replicas: number, string | undefined])[] = [
      ['two of two', [up, up], 2, undefined],
      ['two of three', [up, up], 3, notReady],
      ['one, beside a finished one', [up, pod([{}], { phase: 'Failed' })], 1, few],
      ['one is not ready', [up, pod([{}], {})], 2, notReady],
      ['one is terminating', [up, pod([{}], ready, { deletionTimestamp: minutesAgo(0) })], 2, notReady],
      ['one is about to restart for its resize', [up, resizing(requesting('1'))], 2, notReady],
      ['one has restarted for its resize', [up, resizing(requesting('2'))], 2, undefined],
      ['one does not report its resources', [up, resizing({})], 2, undefined],
      ['one is resized without a restart', [up, resizing(requesting('1'), ready, restartsFor('memory'))], 2, undefined],
      ["one's node defers its resize", [up, resizing(requesting('1'), pending('Deferred', 0))], 2, undefined],
    ];
    for (const [title, pods, replicas, reason] of cases)
      t.equal(reasonToWait(autoscaler(), pods, replicas), reason, title);
    t.equal(reasonToWait(autoscaler({ updatePolicy: { minReplicas: 1 } }), [up], 1), undefined);
  },
);
