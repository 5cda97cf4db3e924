/** The plugins that judge a node by its name, labels, taints, ports and images, and the plugins of the queue. */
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
      ['a cordoned node takes no pod', [], false],
      [
        'a cordoned node takes a pod that tolerates its taint',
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
        'NoSchedule and NoExecute keep a pod out, PreferNoSchedule scores less',
        { key: 'other', operator: 'Exists' },
        { no: false, out: false, rather: 0, plain: 100 },
      ],
      [
        'a toleration with the value opens all effects',
        { key: 'own', value: 'x' },
        { no: 100, out: 100, rather: 100, plain: 100 },
      ],
      [
        'a toleration with another value opens nothing',
        { key: 'own', value: 'y' },
        { no: false, out: false, rather: 0, plain: 100 },
      ],
      [
        'a toleration with an effect opens only that',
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
    rule: `a required term with ${operator}`,
    plugin: 'NodeAffinity',
    cluster: sizedNodes,
    pod: pod('new', { affinity: { nodeAffinity: requiringSize(operator, values) } }),
    answers,
  })),
  {
    rule: 'the weights of the preferences that a node meets add up',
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
    rule: 'the added affinity of a profile holds beside the pod’s own',
    plugin: 'NodeAffinity',
    args: { addedAffinity: requiringSize('Exists', []) },
    cluster: sizedNodes,
    pod: pod('new', { affinity: { nodeAffinity: requiringSize('NotIn', ['4']) } }),
    answers: { small: false, large: true, plain: false },
  },
  ...(
    [
      ['a port is taken on all addresses', {}, {}, false],
      ['a port on one address is taken there', { hostIP: '10.0.0.1' }, { hostIP: '10.0.0.1' }, false],
      ['a port on one address is free on another', { hostIP: '10.0.0.1' }, { hostIP: '10.0.0.2' }, true],
      ['a port on all addresses is taken on each', { hostIP: '0.0.0.0' }, { hostIP: '10.0.0.2' }, false],
      ['a port on one address is not free for all', { hostIP: '10.0.0.1' }, {}, false],
      ['a port is free for another protocol', {}, { protocol: 'UDP' }, true],
    ] as const
  ).map(([rule, taken, wanted, isFree]) => ({
    rule,
    plugin: 'NodePorts',
    cluster: [...twoNodes, onPort(pod('there', { nodeName: 'a' }), taken)],
    pod: onPort(pod('new'), wanted),
    answers: { a: isFree, b: true },
  })),
  {
    rule: 'an image of 1,000 MiB on half of the nodes counts as 500, between 23 and 1,000',
    plugin: 'ImageLocality',
    cluster: [withStatus(node('a'), { images: [{ names: ['node:latest'], sizeBytes: 1_000 * 2 ** 20 }] }), node('b')],
    pod: pod('new'),
    answers: { a: 48, b: 0 },
  },
  {
    rule: 'the image of a volume counts, and does not raise the upper bound',
    plugin: 'ImageLocality',
    cluster: [withStatus(node('a'), { images: [{ names: ['model:1'], sizeBytes: 1_000 * 2 ** 20 }] }), node('b')],
    pod: pod('new', { volumes: [{ name: 'model', image: { reference: 'model:1' } }] }),
    answers: { a: 48, b: 0 },
  },
]);

t.test('a plain pod has a signature with every plugin that makes one, so the answers of the nodes are kept', (t) => {
  const nodes = buildNodeTable(buildSnapshot(twoNodes));
  const unsigned = standardProfile([]).plugins.filter(
    ({ plugin }) => plugin.signature && plugin.signature(quarter, nodes) === undefined,
  );
  t.same(unsigned, []);
  t.end();
});

t.test('ImageLocality: the only node with an image keeps its lead when that node changes', (t) => {
  const images = [{ names: ['node:latest'], sizeBytes: 1_000 * 2 ** 20 }];
  // Without the image, the larger node is better.
  const nodes = buildNodeTable(buildSnapshot([withStatus(node('a'), { images }), node('b', { cpu: '8' })]));
  const cycles = cyclesOver(nodes, { profile: standardProfile([]), randomness: seededRandomness(1) });
  t.match(cycles.run(quarter), { node: 'a' });
  nodes.putNode(withStatus(node('a', { labels: { changed: 'yes' } }), { images }));
  t.match(cycles.run(quarter), { node: 'a' });
  t.end();
});

const pluginNamed = (name: string) => standardProfile([]).plugins.find(({ plugin }) => plugin.name === name)?.plugin;

for (const [rule, nodeName, outcome] of [
  ['a pod gets the node that it names', 'b', { node: 'b' }],
  ['a pod gets no other node', 'gone', { diagnosis: { message: /2 node\(s\) didn't match the requested node name/ } }],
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
  ['a pod without gates enters the queue', [], undefined],
  ['a pod with gates is told all of them', ['one', 'two'], ['waiting for scheduling gates: [one two]']],
] as const) {
  t.test(`SchedulingGates: ${rule}`, (t) => {
    const gated = pod('new', { schedulingGates: gates.map((name) => ({ name })) });
    t.strictSame(pluginNamed('SchedulingGates')?.preEnqueue?.(gated)?.reasons, reasons);
    t.end();
  });
}

const queued = (queuedMs: number, draft = {}) => ({ pod: pod('new', draft), queuedMs, attempts: 0 });

for (const [rule, first, second] of [
  ['the higher priority goes first', queued(2, { priority: 2 }), queued(1, { priority: 1 })],
  ['no priority counts as 0', queued(2), queued(1, { priority: -1 })],
  ['among equals the earlier pod goes first', queued(1), queued(2)],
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
