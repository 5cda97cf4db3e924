/**
 * Tests the plugins that evaluate a node by its name, labels, taints, host ports and images, and the plugins that gate
 * and sort the queue.
 */
import type { Node } from '@flotilla/api';
import { seededRandomness } from '@flotilla/base';
import { buildSnapshot, buildNodeTable } from '@flotilla/scheduler';
import t from 'tap';
import { cyclesOver, standardProfile } from './support/cycles.ts';
import { onPort, twoNodes, withStatus } from './support/examples.ts';
import { node, pod } from './support/objects.ts';
import { testRows } from './support/plugin-rows.ts';

const quarter = pod('new', { cpu: '1', memory: '2Gi' });
const tainted = (name: string, effect: string): Node => node(name, { taints: [{ key: 'own', value: 'x', effect }] });
const sizedNodes = [node('small', { labels: { size: '4' } }), node('large', { labels: { size: '16' } }), node('plain')];
const sizeTerm = (operator: string, values: readonly string[]) => ({
  matchExpressions: [{ key: 'size', operator, values: [...values] }],
});
const requiringSize = (operator: string, values: readonly string[]) => ({
  requiredDuringSchedulingIgnoredDuringExecution: { nodeSelectorTerms: [sizeTerm(operator, values)] },
});

testRows([
  ...(
    [
      ['a cordoned node rejects a pod without tolerations', [], false],
      [
        'a cordoned node accepts a pod that tolerates the unschedulable taint',
        [{ key: 'node.kubernetes.io/unschedulable', operator: 'Exists' }],
        true,
      ],
    ] as const
  ).map(([rule, tolerations, isOpen]) => ({
    rule,
    plugin: 'NodeUnschedulable',
    cluster: [node('a', { unschedulable: true }), node('b')],
    pod: pod('new', { tolerations: [...tolerations] }),
    answers: { a: isOpen, b: true },
  })),
  ...(
    [
      [
        'untolerated NoSchedule and NoExecute taints reject a pod, and PreferNoSchedule lowers the score',
        { key: 'other', operator: 'Exists' },
        { no: false, out: false, rather: 0, plain: 100 },
      ],
      [
        'a toleration with a matching key and value and no effect tolerates all effects',
        { key: 'own', value: 'x' },
        { no: 100, out: 100, rather: 100, plain: 100 },
      ],
      [
        'a toleration with a different value does not tolerate the taint',
        { key: 'own', value: 'y' },
        { no: false, out: false, rather: 0, plain: 100 },
      ],
      [
        'a toleration with an effect tolerates only taints with that effect',
        { operator: 'Exists', effect: 'NoExecute' },
        { no: false, out: 100, rather: 0, plain: 100 },
      ],
    ] as const
  ).map(([rule, toleration, answers]) => ({
    rule,
    plugin: 'TaintToleration',
    cluster: [
      tainted('no', 'NoSchedule'),
      tainted('out', 'NoExecute'),
      tainted('rather', 'PreferNoSchedule'),
      node('plain'),
    ],
    pod: pod('new', { tolerations: [toleration] }),
    answers,
  })),
  ...(
    [
      ['In', ['4'], { small: true, large: false, plain: false }],
      ['NotIn', ['4'], { small: false, large: true, plain: true }],
      ['Exists', [], { small: true, large: true, plain: false }],
      ['DoesNotExist', [], { small: false, large: false, plain: true }],
      ['Gt', ['4'], { small: false, large: true, plain: false }],
      ['Lt', ['16'], { small: true, large: false, plain: false }],
    ] as const
  ).map(([operator, values, answers]) => ({
    rule: `a required term with the operator ${operator} allows only matching nodes`,
    plugin: 'NodeAffinity',
    cluster: sizedNodes,
    pod: pod('new', { affinity: { nodeAffinity: requiringSize(operator, values) } }),
    answers,
  })),
  {
    rule: 'the score of a node is based on the summed weights of the preferred terms that it matches',
    plugin: 'NodeAffinity',
    cluster: sizedNodes,
    pod: pod('new', {
      affinity: {
        nodeAffinity: {
          preferredDuringSchedulingIgnoredDuringExecution: [
            { weight: 10, preference: sizeTerm('Exists', []) },
            { weight: 30, preference: sizeTerm('Gt', ['4']) },
          ],
        },
      },
    }),
    answers: { small: 25, large: 100, plain: 0 },
  },
  {
    rule: 'a node must match both the profile’s addedAffinity and the pod’s own affinity',
    plugin: 'NodeAffinity',
    args: { addedAffinity: requiringSize('Exists', []) },
    cluster: sizedNodes,
    pod: pod('new', { affinity: { nodeAffinity: requiringSize('NotIn', ['4']) } }),
    answers: { small: false, large: true, plain: false },
  },
  ...(
    [
      ['two pods that use the same host port without a hostIP conflict', {}, {}, false],
      [
        'two pods that use the same host port on the same hostIP conflict',
        { hostIP: '10.0.0.1' },
        { hostIP: '10.0.0.1' },
        false,
      ],
      [
        'two pods can use the same host port on different hostIPs',
        { hostIP: '10.0.0.1' },
        { hostIP: '10.0.0.2' },
        true,
      ],
      [
        'a host port in use on 0.0.0.0 conflicts with the same port on a specific hostIP',
        { hostIP: '0.0.0.0' },
        { hostIP: '10.0.0.2' },
        false,
      ],
      [
        'a host port in use on a specific hostIP conflicts with the same port on all addresses',
        { hostIP: '10.0.0.1' },
        {},
        false,
      ],
      ['two pods can use the same host port with different protocols', {}, { protocol: 'UDP' }, true],
    ] as const
  ).map(([rule, taken, wanted, isFree]) => ({
    rule,
    plugin: 'NodePorts',
    cluster: [...twoNodes, onPort(pod('there', { nodeName: 'a' }), taken)],
    pod: onPort(pod('new'), wanted),
    answers: { a: isFree, b: true },
  })),
  {
    rule: 'a 1,000 MiB image that half of the nodes have is scored as 500 MiB on a scale from 23 to 1,000 MiB',
    plugin: 'ImageLocality',
    cluster: [withStatus(node('a'), { images: [{ names: ['node:latest'], sizeBytes: 1_000 * 2 ** 20 }] }), node('b')],
    pod: pod('new'),
    answers: { a: 48, b: 0 },
  },
  {
    rule: 'the image of an image volume counts toward the score, but does not raise the size needed for the top score',
    plugin: 'ImageLocality',
    cluster: [withStatus(node('a'), { images: [{ names: ['model:1'], sizeBytes: 1_000 * 2 ** 20 }] }), node('b')],
    pod: pod('new', { volumes: [{ name: 'model', image: { reference: 'model:1' } }] }),
    answers: { a: 48, b: 0 },
  },
]);

t.test(
  'every scheduler plugin that computes a cache key (signature) for its per-node results returns one for an ordinary pod',
  (t) => {
    const nodes = buildNodeTable(buildSnapshot(twoNodes));
    const unsigned = standardProfile([]).plugins.filter(
      ({ plugin }) => plugin.signature && plugin.signature(quarter, nodes) === undefined,
    );
    t.same(unsigned, []);
    t.end();
  },
);

t.test('ImageLocality: the only node that has the image is still preferred after that node is updated', (t) => {
  const images = [{ names: ['node:latest'], sizeBytes: 1_000 * 2 ** 20 }];
  // Node `b` has more CPU, so it would be chosen if the image on node `a` were not scored.
  const nodes = buildNodeTable(buildSnapshot([withStatus(node('a'), { images }), node('b', { cpu: '8' })]));
  const cycles = cyclesOver(nodes, { profile: standardProfile([]), randomness: seededRandomness(1) });
  t.match(cycles.run(quarter), { node: 'a' });
  nodes.putNode(withStatus(node('a', { labels: { changed: 'yes' } }), { images }));
  t.match(cycles.run(quarter), { node: 'a' });
  t.end();
});

const pluginNamed = (name: string) => standardProfile([]).plugins.find(({ plugin }) => plugin.name === name)?.plugin;

for (const [rule, nodeName, outcome] of [
  ['a pod with spec.nodeName is scheduled to that node', 'b', { node: 'b' }],
  [
    'a pod whose spec.nodeName does not exist is rejected by all nodes',
    'gone',
    { diagnosis: { message: /2 node\(s\) didn't match the requested node name/ } },
  ],
] as const) {
  t.test(`NodeName: ${rule}`, (t) => {
    const cycles = cyclesOver(buildNodeTable(buildSnapshot(twoNodes)), {
      profile: standardProfile([]),
      randomness: seededRandomness(1),
    });
    t.match(cycles.run(pod('new', { nodeName })), outcome);
    t.end();
  });
}

for (const [rule, gates, reasons] of [
  ['a pod without scheduling gates enters the queue', [], undefined],
  [
    'a pod with scheduling gates is held back with a reason that lists all of its gates',
    ['one', 'two'],
    ['waiting for scheduling gates: [one two]'],
  ],
] as const) {
  t.test(`SchedulingGates: ${rule}`, (t) => {
    const gated = pod('new', { schedulingGates: gates.map((name) => ({ name })) });
    t.strictSame(pluginNamed('SchedulingGates')?.preEnqueue?.(gated)?.reasons, reasons);
    t.end();
  });
}

const queued = (queuedMs: number, draft = {}) => ({ pod: pod('new', draft), queuedMs, attempts: 0 });

for (const [rule, first, second] of [
  ['the pod with the higher priority is scheduled first', queued(2, { priority: 2 }), queued(1, { priority: 1 })],
  ['a pod without a priority is sorted as priority 0', queued(2), queued(1, { priority: -1 })],
  ['of two pods with equal priority, the one that was queued earlier is scheduled first', queued(1), queued(2)],
] as const) {
  t.test(`PrioritySort: ${rule}`, (t) => {
    const sorter = pluginNamed('PrioritySort');
    t.same(
      [sorter?.queueSort?.(first, second), sorter?.queueSort?.(second, first)].map((order = 0) => Math.sign(order)),
      [-1, 1],
    );
    t.end();
  });
}
