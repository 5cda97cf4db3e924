/**
 * Tests `explainPod`, which reports each node's result for a pod, and `nearestMiss`, which gives advice for an
 * unschedulable pod.
 */
import type { KubeObject, Pod } from '@flotilla/api';
import { seededRandomness } from '@flotilla/base';
import { explainPod, nearestMiss, collectNominations, buildSnapshot, buildNodeTable } from '@flotilla/scheduler';
import t from 'tap';
import { cyclesOver, standardProfile } from './support/cycles.ts';
import {
  claimed,
  db,
  inSouth,
  onPort,
  oneAttached,
  requiring,
  spreading,
  storage,
  twoNodes,
  zone,
} from './support/examples.ts';
import { node, pod } from './support/objects.ts';

const quarter = pod('new', { cpu: '1', memory: '2Gi' });

t.test('explainPod takes into account the requests of pods that are nominated to a node', (t) => {
  const urgent = { ...pod('urgent', { cpu: '4', priority: 10 }), status: { nominatedNodeName: 'a' } };
  const snapshot = buildSnapshot([node('a'), urgent]);
  const explain = (one: Pod) =>
    explainPod(one, buildNodeTable(snapshot), standardProfile([]), collectNominations(snapshot));
  t.match(explain(quarter), [{ outcome: 'rejects', rejection: { plugin: 'NodeResourcesFit' } }]);
  t.match(explain(urgent), [{ outcome: 'fits' }]);
  t.end();
});

const ssd = { nodeSelector: { disk: 'ssd' } };
const nodeTerms = [
  {
    matchExpressions: [
      { key: 'gpu', operator: 'Exists' },
      { key: 'rack', operator: 'Exists' },
    ],
  },
  { matchExpressions: [{ key: zone, operator: 'In', values: ['east', 'west'] }] },
];
const noSchedule = [{ key: 'own', effect: 'NoSchedule' }];
const [north = node('a')] = twoNodes;

const misses: readonly (readonly [cluster: readonly KubeObject[], pod: Pod, advice: string | undefined])[] = [
  [[node('a', { unschedulable: true })], pod('new'), '"kubectl uncordon a" would make a node available.'],
  [[node('a', { taints: noSchedule })], pod('new'), 'Node a would accept a pod that tolerates own:NoSchedule.'],
  [
    [node('tainted', { taints: noSchedule }), node('cordoned', { unschedulable: true }), ...twoNodes],
    pod('new', { nodeSelector: { disk: 'ssd', [zone]: 'south' } }),
    'Node b comes closest: its labels would have to match disk=ssd.',
  ],
  [
    [north],
    pod('new', {
      ...ssd,
      affinity: { nodeAffinity: { requiredDuringSchedulingIgnoredDuringExecution: { nodeSelectorTerms: nodeTerms } } },
    }),
    `Node a comes closest: its labels would have to match disk=ssd and ${zone} In (east, west).`,
  ],
  [
    [node('tainted', { taints: noSchedule }), north, onPort(pod('there', { nodeName: 'a' }))],
    onPort(pod('new')),
    'Node a comes closest: pod there uses host port 8080/TCP.',
  ],
  [
    [north, onPort(pod('secret', { nodeName: 'a', namespace: 'other' }))],
    onPort(pod('new')),
    'Node a comes closest: a pod in another namespace uses host port 8080/TCP.',
  ],
  [
    [node('a', { pods: '2' }), pod('one', { nodeName: 'a' }), pod('two', { nodeName: 'a' })],
    pod('new'),
    'Node a comes closest: it has enough resources, but has reached its limit of 2 pods.',
  ],
  [[node('a')], pod('new', spreading()), `Node a comes closest: it needs the label ${zone}.`],
  [
    [north, pod('db', { nodeName: 'a', labels: db })],
    pod('new', { labels: db, ...spreading({ minDomains: 2 }) }),
    'Node a comes closest: the pod needs a larger maxSkew, or capacity in a domain with fewer matching pods.',
  ],
  [
    [north],
    pod('new', requiring('podAffinity')),
    "Node a comes closest: it needs a pod in the same topology domain that matches the pod's affinity.",
  ],
  [
    [north, pod('db', { nodeName: 'a', labels: db })],
    pod('new', requiring('podAntiAffinity')),
    "Node a comes closest: the pods in its topology domain that match the pod's anti-affinity would have to leave.",
  ],
  [
    [north, ...storage('data', { spec: { nodeAffinity: inSouth } })],
    pod('new', { volumes: [claimed('data')] }),
    "Node a comes closest: it needs the labels required by the node affinity of the pod's volumes.",
  ],
  [
    [north, ...storage('data', { labels: { [zone]: 'south' } })],
    pod('new', { volumes: [claimed('data')] }),
    "Node a comes closest: it would have to be in the zone of the pod's volumes.",
  ],
  [
    oneAttached.filter(({ metadata }) => metadata.name !== 'b'),
    pod('new', { volumes: [claimed('new')] }),
    'Node a comes closest: another pod would have to release a volume on it.',
  ],
  [
    [north],
    pod('new', {
      topologySpreadConstraints: [{ topologyKey: 'constructor', maxSkew: 1, whenUnsatisfiable: 'DoNotSchedule' }],
    }),
    'Node a comes closest: it needs the label constructor.',
  ],
  // There is no advice when the PVC does not exist, because no change to any node would help.
  [[north], pod('new', { volumes: [claimed('missing')] }), undefined],
];

t.test('nearestMiss names the node that came closest to fitting a pod and the change that would make it fit', (t) => {
  for (const [cluster, coming, advice] of misses) {
    const nodes = buildNodeTable(buildSnapshot(cluster));
    const result = cyclesOver(nodes, { profile: standardProfile(cluster), randomness: seededRandomness(1) }).run(
      coming,
    );
    t.equal(
      result.outcome === 'fits' ? result : nearestMiss(coming, nodes, result.diagnosis),
      advice,
      advice ?? 'no advice',
    );
  }
  t.end();
});
