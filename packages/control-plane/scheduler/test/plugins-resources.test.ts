/**
 * Tests NodeResourcesFit and NodeResourcesBalancedAllocation. The expected scores are calculated with Kubernetes'
 * formulas.
 */
import type { Node, Pod } from '@flotilla/api';
import { buildSnapshot, buildNodeTable } from '@flotilla/scheduler';
import t from 'tap';
import { standardProfile } from './support/cycles.ts';
import { twoNodes, withContainer, withStatus } from './support/examples.ts';
import { node, pod } from './support/objects.ts';
import { testRows } from './support/plugin-rows.ts';

const halfTaken = [...twoNodes, pod('there', { nodeName: 'a', cpu: '2', memory: '4Gi' })];
const quarter = pod('new', { cpu: '1', memory: '2Gi' });
const firstContainer = { name: 'first', image: 'node', resources: { requests: { cpu: '2' } } };
const shape = [
  { utilization: 0, score: 0 },
  { utilization: 50, score: 10 },
  { utilization: 100, score: 6 },
];

const withGpus = (one: Pod, count: string): Pod =>
  withContainer(one, { resources: { requests: { 'example.com/gpu': count } } });
const twoGpus = (name: string): Node =>
  withStatus(node(name), { allocatable: { cpu: '4', pods: '110', 'example.com/gpu': '2' } });
const oneGpuTaken = [twoGpus('a'), twoGpus('b'), node('none'), withGpus(pod('there', { nodeName: 'a' }), '1')];

testRows([
  {
    rule: 'LeastAllocated gives a higher score to the node with fewer requested resources',
    plugin: 'NodeResourcesFit',
    cluster: halfTaken,
    pod: quarter,
    answers: { a: 25, b: 75 },
  },
  {
    rule: 'a node without enough of a requested extended resource is rejected',
    plugin: 'NodeResourcesFit',
    cluster: oneGpuTaken,
    pod: withGpus(pod('new'), '2'),
    answers: { a: false, b: true, none: false },
  },
  ...[{ ignoredResources: ['example.com/gpu'] }, { ignoredResourceGroups: ['example.com'] }].map((args) => ({
    rule: `${Object.keys(args).join()} exempts an extended resource from the filter`,
    plugin: 'NodeResourcesFit',
    args,
    cluster: oneGpuTaken,
    pod: withGpus(pod('new'), '2'),
    answers: { a: true, b: true, none: true },
  })),
  {
    rule: 'MostAllocated gives a higher score to the node with more requested resources',
    plugin: 'NodeResourcesFit',
    args: { scoringStrategy: { type: 'MostAllocated' } },
    cluster: halfTaken,
    pod: quarter,
    answers: { a: 75, b: 25 },
  },
  {
    rule: 'RequestedToCapacityRatio scores utilization according to the configured shape',
    plugin: 'NodeResourcesFit',
    args: { scoringStrategy: { type: 'RequestedToCapacityRatio', requestedToCapacityRatio: { shape } } },
    cluster: halfTaken,
    pod: quarter,
    answers: { a: 80, b: 50 },
  },
  {
    rule: 'ignoredResources applies only to extended resources, not to cpu',
    plugin: 'NodeResourcesFit',
    args: { ignoredResources: ['cpu'] },
    cluster: halfTaken,
    pod: pod('new', { cpu: '3' }),
    answers: { a: false, b: true },
  },
  {
    rule: 'ephemeral storage is scored even for a pod that does not request it',
    plugin: 'NodeResourcesFit',
    args: { scoringStrategy: { resources: [{ name: 'ephemeral-storage' }] } },
    cluster: [withStatus(node('a'), { allocatable: { pods: '1', 'ephemeral-storage': '1Gi' } })],
    pod: pod('new'),
    answers: { a: 100 },
  },
  {
    rule: 'the pod overhead is added to the requests of the containers',
    plugin: 'NodeResourcesFit',
    cluster: halfTaken,
    pod: pod('new', { cpu: '2', overhead: { cpu: '1m' } }),
    answers: { a: false, b: true },
  },
  {
    rule: 'the requests of a regular init container are not added to those of the containers',
    plugin: 'NodeResourcesFit',
    cluster: halfTaken,
    pod: pod('new', { cpu: '2', initContainers: [firstContainer] }),
    answers: { a: true, b: true },
  },
  {
    rule: 'the requests of a sidecar are added to those of the containers',
    plugin: 'NodeResourcesFit',
    cluster: halfTaken,
    pod: pod('new', { cpu: '2', initContainers: [{ ...firstContainer, restartPolicy: 'Always' }] }),
    answers: { a: false, b: true },
  },
  {
    rule: 'a node scores 75 if the pod does not change its balance, however unbalanced the node is',
    plugin: 'NodeResourcesBalancedAllocation',
    cluster: [...twoNodes, pod('there', { nodeName: 'a', cpu: '2' })],
    pod: quarter,
    answers: { a: 75, b: 75 },
  },
  {
    rule: 'the node whose CPU and memory usage the pod evens out gets the higher score',
    plugin: 'NodeResourcesBalancedAllocation',
    cluster: [...twoNodes, pod('there', { nodeName: 'a', cpu: '2' })],
    pod: pod('new', { memory: '4Gi' }),
    answers: { a: 87, b: 62 },
  },
  {
    rule: 'an extended resource that the pod does not request does not affect the score',
    plugin: 'NodeResourcesBalancedAllocation',
    args: { resources: [{ name: 'cpu' }, { name: 'example.com/gpu' }] },
    cluster: [twoGpus('a')],
    pod: pod('new', { cpu: '2' }),
    answers: { a: 75 },
  },
]);

t.test(
  'NodeResourcesFit: removing a preemption victim does not requeue a pod that needs the capacity reserved for a nominated pod',
  (t) => {
    const table = buildNodeTable(buildSnapshot([node('a', { cpu: '4' })]));
    const fit = standardProfile([]).plugins.find(({ plugin }) => plugin.name === 'NodeResourcesFit')?.plugin;
    const preemptor = pod('preemptor', { cpu: '3', priority: 10 });
    const event = { type: 'podRemoved', pod: pod('victim'), node: 'a', nominated: [preemptor] } as const;
    const wakes = (waiting: Pod): boolean | undefined => fit?.events?.podRemoved?.(waiting, event, table);
    t.equal(wakes(preemptor), true);
    t.equal(wakes(pod('equal', { cpu: '3', priority: 10 })), false);
    t.equal(wakes(pod('small', { cpu: '1', priority: 10 })), true);
    t.equal(wakes(pod('higher', { cpu: '3', priority: 11 })), true);
    t.end();
  },
);
