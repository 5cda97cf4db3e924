/** The rules of the plugins, a row for each, and the advice for a pod that fits nowhere. Scores are worked out by Kubernetes' formulas. */
import type { KubeObject, Node, Pod, PodAffinityTerm, PodSpec, TopologySpreadConstraint, Volume } from '@flotilla/api';
import { seededRandomness } from '@flotilla/base';
import {
  composeProfile,
  contextOf,
  defaultProfileConfiguration,
  explainPod,
  nearestMiss,
  nominationsOf,
  planProfile,
  snapshotOf,
  tableOf,
} from '@flotilla/scheduler';
import t from 'tap';
import { cyclesOver, standardProfile } from './support/cycles.ts';
import { node, pod } from './support/objects.ts';

interface Row {
  readonly rule: string;
  readonly plugin: string;
  readonly args?: unknown;
  readonly cluster: readonly KubeObject[];
  readonly pod: Pod;
  /** Node → the plugin's score, or whether the plugin lets the pod on the node. */
  readonly answers: Readonly<Record<string, number | boolean>>;
}

const zone = 'topology.kubernetes.io/zone';
const twoNodes = [node('a', { labels: { [zone]: 'north' } }), node('b', { labels: { [zone]: 'south' } })];
const claimed = (name: string): Volume => ({ name, persistentVolumeClaim: { claimName: name } });
const disk = (readOnly: boolean): Volume => ({ name: 'disk', gcePersistentDisk: { pdName: 'one', readOnly } });
const withStatus = (one: Node, status: Node['status']): Node => ({ ...one, status: { ...one.status, ...status } });

/** A claim and the volume that it is bound to. */
function storage(name: string, { labels = {}, accessModes = ['ReadWriteOnce'], spec = {} } = {}) {
  const annotations = { 'pv.kubernetes.io/bind-completed': 'yes' };
  return [
    {
      apiVersion: 'v1',
      kind: 'PersistentVolumeClaim',
      metadata: { name, namespace: 'default', annotations },
      spec: { volumeName: name, accessModes },
      status: { phase: 'Bound' },
    },
    {
      apiVersion: 'v1',
      kind: 'PersistentVolume',
      metadata: { name, labels },
      spec: { accessModes, csi: { driver: 'disks', volumeHandle: name }, ...spec },
    },
  ];
}

const takesOneVolume = (name: string) => ({
  apiVersion: 'storage.k8s.io/v1',
  kind: 'CSINode',
  metadata: { name },
  spec: { drivers: [{ name: 'disks', nodeID: name, allocatable: { count: 1 } }] },
});
const oneAttached = [
  ...twoNodes,
  ...['a', 'b'].map(takesOneVolume),
  ...storage('old'),
  ...storage('new'),
  pod('there', { nodeName: 'a', volumes: [claimed('old')] }),
];
const halfTaken = [...twoNodes, pod('there', { nodeName: 'a', cpu: '2', memory: '4Gi' })];
const quarter = pod('new', { cpu: '1', memory: '2Gi' });
const inSouth = {
  required: { nodeSelectorTerms: [{ matchExpressions: [{ key: zone, operator: 'In', values: ['south'] }] }] },
};
const firstContainer = { name: 'first', image: 'node', resources: { requests: { cpu: '2' } } };
const shape = [
  { utilization: 0, score: 0 },
  { utilization: 50, score: 10 },
  { utilization: 100, score: 6 },
];

const withContainer = (one: Pod, fields: Partial<PodSpec['containers'][number]>): Pod => ({
  ...one,
  spec: { ...one.spec, containers: [{ name: 'main', image: 'node', ...fields }] },
});
const onPort = (one: Pod, port: { readonly hostIP?: string; readonly protocol?: string } = {}): Pod =>
  withContainer(one, { ports: [{ containerPort: 80, hostPort: 8080, ...port }] });
const withGpus = (one: Pod, count: string): Pod =>
  withContainer(one, { resources: { requests: { 'example.com/gpu': count } } });
const twoGpus = (name: string): Node =>
  withStatus(node(name), { allocatable: { cpu: '4', pods: '110', 'example.com/gpu': '2' } });
const oneGpuTaken = [twoGpus('a'), twoGpus('b'), node('none'), withGpus(pod('there', { nodeName: 'a' }), '1')];

const db = { app: 'db' };
const dbInZone: PodAffinityTerm = { topologyKey: zone, labelSelector: { matchLabels: db } };
const requiring = (kind: 'podAffinity' | 'podAntiAffinity', term = dbInZone) => ({
  affinity: { [kind]: { requiredDuringSchedulingIgnoredDuringExecution: [term] } },
});
const preferring = (kind: 'podAffinity' | 'podAntiAffinity') => ({
  affinity: { [kind]: { preferredDuringSchedulingIgnoredDuringExecution: [{ weight: 5, podAffinityTerm: dbInZone }] } },
});
const threeNodes = [...twoNodes, node('a2', { labels: { [zone]: 'north' } })];
const dbInNorth = [...threeNodes, pod('db', { nodeName: 'a', labels: db })];
const spreading = (fields: Partial<TopologySpreadConstraint> = {}) => ({
  topologySpreadConstraints: [{ ...dbInZone, maxSkew: 1, whenUnsatisfiable: 'DoNotSchedule', ...fields }],
});
const oldInNorth = [...twoNodes, pod('old', { nodeName: 'a', labels: { ...db, revision: '1' } })];

const rows: readonly Row[] = [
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
  ...(
    [
      ['affinity opens the zone of the partner', requiring('podAffinity'), { a: true, a2: true, b: false }],
      ['anti-affinity closes it', requiring('podAntiAffinity'), { a: false, a2: false, b: true }],
      [
        'a term means the namespace of its pod',
        { ...requiring('podAntiAffinity'), namespace: 'other' },
        { a: true, a2: true, b: true },
      ],
      [
        'a term may name other namespaces',
        { ...requiring('podAntiAffinity', { ...dbInZone, namespaces: ['default'] }), namespace: 'other' },
        { a: false, a2: false, b: true },
      ],
      ['a preference scores the zone of the partner', preferring('podAffinity'), { a: 100, a2: 100, b: 0 }],
      ['a dislike scores the other zones', preferring('podAntiAffinity'), { a: 0, a2: 0, b: 100 }],
    ] as const
  ).map(([rule, draft, answers]) => ({
    rule,
    plugin: 'InterPodAffinity',
    cluster: dbInNorth,
    pod: pod('new', draft),
    answers,
  })),
  {
    rule: 'the anti-affinity of a placed pod keeps others out',
    plugin: 'InterPodAffinity',
    cluster: [...threeNodes, pod('loner', { nodeName: 'a', ...requiring('podAntiAffinity') })],
    pod: pod('new', { labels: db }),
    answers: { a: false, a2: false, b: true },
  },
  {
    rule: 'the first pod of a group may go to any node with the label',
    plugin: 'InterPodAffinity',
    cluster: [...twoNodes, node('nowhere')],
    pod: pod('new', { labels: db, ...requiring('podAffinity') }),
    answers: { a: true, b: true, nowhere: false },
  },
  {
    rule: 'a pod that leaves the balance as it is scores 75, however uneven the node is',
    plugin: 'NodeResourcesBalancedAllocation',
    cluster: [...twoNodes, pod('there', { nodeName: 'a', cpu: '2' })],
    pod: quarter,
    answers: { a: 75, b: 75 },
  },
  {
    rule: 'a pod that evens a node out scores best there',
    plugin: 'NodeResourcesBalancedAllocation',
    cluster: [...twoNodes, pod('there', { nodeName: 'a', cpu: '2' })],
    pod: pod('new', { memory: '4Gi' }),
    answers: { a: 87, b: 62 },
  },
  {
    rule: 'extended resources are counted',
    plugin: 'NodeResourcesFit',
    cluster: oneGpuTaken,
    pod: withGpus(pod('new'), '2'),
    answers: { a: false, b: true, none: false },
  },
  ...[{ ignoredResources: ['example.com/gpu'] }, { ignoredResourceGroups: ['example.com'] }].map((args) => ({
    rule: `${Object.keys(args).join()} are not`,
    plugin: 'NodeResourcesFit',
    args,
    cluster: oneGpuTaken,
    pod: withGpus(pod('new'), '2'),
    answers: { a: true, b: true, none: true },
  })),
  ...(
    [
      ['pods of all revisions count', [], '2', false],
      ['with matchLabelKeys other revisions do not count', ['revision'], '2', true],
      ['with matchLabelKeys the own revision counts', ['revision'], '1', false],
    ] as const
  ).map(([rule, keys, revision, isOpen]) => ({
    rule,
    plugin: 'PodTopologySpread',
    cluster: oldInNorth,
    pod: pod('new', { labels: { ...db, revision }, ...spreading({ matchLabelKeys: [...keys] }) }),
    answers: { a: isOpen, b: true },
  })),
  {
    rule: 'an empty selector counts no pod',
    plugin: 'PodTopologySpread',
    cluster: oldInNorth,
    pod: pod('new', spreading({ labelSelector: {} })),
    answers: { a: true, b: true },
  },
  {
    rule: 'a volume keeps its pod in its zone',
    plugin: 'VolumeZone',
    cluster: [...twoNodes, node('nowhere'), ...storage('data', { labels: { [zone]: 'north__west' } })],
    pod: pod('new', { volumes: [claimed('data')] }),
    answers: { a: true, b: false, nowhere: true },
  },
  {
    rule: 'the node affinity of a bound volume holds',
    plugin: 'VolumeBinding',
    cluster: [...twoNodes, ...storage('data', { spec: { nodeAffinity: inSouth } })],
    pod: pod('new', { volumes: [claimed('data')] }),
    answers: { a: false, b: true },
  },
  ...[true, false].map((readOnly) => ({
    rule: readOnly ? 'readers share a disk' : 'a writer shares no disk',
    plugin: 'VolumeRestrictions',
    cluster: [...twoNodes, pod('there', { nodeName: 'a', volumes: [disk(true)] })],
    pod: pod('new', { volumes: [disk(readOnly)] }),
    answers: { a: readOnly, b: true },
  })),
  {
    rule: 'a claim for one pod is taken on every node',
    plugin: 'VolumeRestrictions',
    cluster: [
      ...twoNodes,
      ...storage('data', { accessModes: ['ReadWriteOncePod'] }),
      pod('there', { nodeName: 'a', volumes: [claimed('data')] }),
    ],
    pod: pod('new', { volumes: [claimed('data')] }),
    answers: { a: false, b: false },
  },
  {
    rule: 'a node takes no more volumes than its driver says',
    plugin: 'NodeVolumeLimits',
    cluster: oneAttached,
    pod: pod('new', { volumes: [claimed('new')] }),
    answers: { a: false, b: true },
  },
  {
    rule: 'a shared volume counts once',
    plugin: 'NodeVolumeLimits',
    cluster: oneAttached,
    pod: pod('new', { volumes: [claimed('old')] }),
    answers: { a: true, b: true },
  },
  {
    rule: 'an image of 1,000 MiB on half of the nodes counts as 500, between 23 and 1,000',
    plugin: 'ImageLocality',
    cluster: [withStatus(node('a'), { images: [{ names: ['node:latest'], sizeBytes: 1_000 * 2 ** 20 }] }), node('b')],
    pod: pod('new'),
    answers: { a: 48, b: 0 },
  },
  {
    rule: 'MostAllocated likes full nodes',
    plugin: 'NodeResourcesFit',
    args: { scoringStrategy: { type: 'MostAllocated' } },
    cluster: halfTaken,
    pod: quarter,
    answers: { a: 75, b: 25 },
  },
  {
    rule: 'RequestedToCapacityRatio follows its shape',
    plugin: 'NodeResourcesFit',
    args: { scoringStrategy: { type: 'RequestedToCapacityRatio', requestedToCapacityRatio: { shape } } },
    cluster: halfTaken,
    pod: quarter,
    answers: { a: 80, b: 50 },
  },
  {
    rule: 'the preferences of placed pods count for a pod that has preferences too, even when they are to be ignored',
    plugin: 'InterPodAffinity',
    args: { ignorePreferredTermsOfExistingPods: true },
    cluster: [...twoNodes, pod('fan', { nodeName: 'a', ...preferring('podAffinity') })],
    pod: pod('new', { labels: db, ...preferring('podAntiAffinity') }),
    answers: { a: 100, b: 0 },
  },
  {
    rule: 'only extended resources can be ignored',
    plugin: 'NodeResourcesFit',
    args: { ignoredResources: ['cpu'] },
    cluster: halfTaken,
    pod: pod('new', { cpu: '3' }),
    answers: { a: false, b: true },
  },
  {
    rule: 'ephemeral storage counts for a pod that asks for none',
    plugin: 'NodeResourcesFit',
    args: { scoringStrategy: { resources: [{ name: 'ephemeral-storage' }] } },
    cluster: [withStatus(node('a'), { allocatable: { pods: '1', 'ephemeral-storage': '1Gi' } })],
    pod: pod('new'),
    answers: { a: 100 },
  },
  {
    rule: 'a device that the pod does not ask for has no part in the balance',
    plugin: 'NodeResourcesBalancedAllocation',
    args: { resources: [{ name: 'cpu' }, { name: 'example.com/gpu' }] },
    cluster: [twoGpus('a')],
    pod: pod('new', { cpu: '2' }),
    answers: { a: 75 },
  },
  {
    rule: 'overhead comes on top',
    plugin: 'NodeResourcesFit',
    cluster: halfTaken,
    pod: pod('new', { cpu: '2', overhead: { cpu: '1m' } }),
    answers: { a: false, b: true },
  },
  {
    rule: 'an init container does not',
    plugin: 'NodeResourcesFit',
    cluster: halfTaken,
    pod: pod('new', { cpu: '2', initContainers: [firstContainer] }),
    answers: { a: true, b: true },
  },
  {
    rule: 'a sidecar does',
    plugin: 'NodeResourcesFit',
    cluster: halfTaken,
    pod: pod('new', { cpu: '2', initContainers: [{ ...firstContainer, restartPolicy: 'Always' }] }),
    answers: { a: false, b: true },
  },
];

for (const { rule, plugin, args, cluster, pod: coming, answers } of rows) {
  t.test(`${plugin}: ${rule}`, async (t) => {
    const snapshot = snapshotOf(cluster);
    const plan = await planProfile(
      { ...defaultProfileConfiguration, pluginConfig: args ? [{ name: plugin, args }] : [] },
      '.',
    );
    const given = explainPod(coming, tableOf(snapshot), composeProfile(plan, contextOf(snapshot))).map((one) => {
      if (one.outcome === 'refuses') return [one.node, one.refusal.plugin === plugin ? false : one.refusal];
      return [one.node, answers[one.node] === true || one.scores.find((score) => score.plugin === plugin)?.score];
    });
    t.strictSame(Object.fromEntries(given), answers);
  });
}

t.test('a plain pod has a signature with every plugin that makes one, so the answers of the nodes are kept', (t) => {
  const nodes = tableOf(snapshotOf(twoNodes));
  const unsigned = standardProfile([]).plugins.filter(
    ({ plugin }) => plugin.signature && plugin.signature(quarter, nodes) === undefined,
  );
  t.same(unsigned, []);
  t.end();
});

t.test('ImageLocality: the only node with an image keeps its lead when that node changes', (t) => {
  const images = [{ names: ['node:latest'], sizeBytes: 1_000 * 2 ** 20 }];
  // Without the image, the larger node is better.
  const nodes = tableOf(snapshotOf([withStatus(node('a'), { images }), node('b', { cpu: '8' })]));
  const cycles = cyclesOver(nodes, { profile: standardProfile([]), randomness: seededRandomness(1) });
  t.match(cycles.run(quarter), { node: 'a' });
  nodes.putNode(withStatus(node('a', { labels: { changed: 'yes' } }), { images }));
  t.match(cycles.run(quarter), { node: 'a' });
  t.end();
});

t.test('an explanation counts the pods that were promised a node', (t) => {
  const urgent = { ...pod('urgent', { cpu: '4', priority: 10 }), status: { nominatedNodeName: 'a' } };
  const snapshot = snapshotOf([node('a'), urgent]);
  const explain = (one: Pod) => explainPod(one, tableOf(snapshot), standardProfile([]), nominationsOf(snapshot));
  t.match(explain(quarter), [{ outcome: 'refuses', refusal: { plugin: 'NodeResourcesFit' } }]);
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
  [[node('a', { unschedulable: true })], pod('new'), '"kubectl uncordon a" would open a node.'],
  [[node('a', { taints: noSchedule })], pod('new'), 'Node a would be open to a pod that tolerates own:NoSchedule.'],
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
    'Node a comes closest: pod there has its port 8080/TCP.',
  ],
  [
    [north, onPort(pod('secret', { nodeName: 'a', namespace: 'other' }))],
    onPort(pod('new')),
    'Node a comes closest: a pod of another namespace has its port 8080/TCP.',
  ],
  [
    [node('a', { pods: '2' }), pod('one', { nodeName: 'a' }), pod('two', { nodeName: 'a' })],
    pod('new'),
    'Node a comes closest: it has the resources, but has reached its limit of 2 pods.',
  ],
  [[node('a')], pod('new', spreading()), `Node a comes closest: it needs the label ${zone}.`],
  [
    [north, pod('db', { nodeName: 'a', labels: db })],
    pod('new', { labels: db, ...spreading({ minDomains: 2 }) }),
    'Node a comes closest: the pod needs a larger maxSkew, or room in a domain that has fewer pods of its group.',
  ],
  [
    [north],
    pod('new', requiring('podAffinity')),
    "Node a comes closest: it needs a pod nearby that the pod's affinity selects.",
  ],
  [
    [north, pod('db', { nodeName: 'a', labels: db })],
    pod('new', requiring('podAntiAffinity')),
    "Node a comes closest: the pods nearby that the pod's anti-affinity selects would have to leave.",
  ],
  [
    [north, ...storage('data', { spec: { nodeAffinity: inSouth } })],
    pod('new', { volumes: [claimed('data')] }),
    "Node a comes closest: it needs the labels that the node affinity of the pod's volumes names.",
  ],
  [
    [north, ...storage('data', { labels: { [zone]: 'south' } })],
    pod('new', { volumes: [claimed('data')] }),
    "Node a comes closest: it would have to be in the zone of the pod's volumes.",
  ],
  [
    oneAttached.filter(({ metadata }) => metadata.name !== 'b'),
    pod('new', { volumes: [claimed('new')] }),
    'Node a comes closest: another pod would have to give up a volume there.',
  ],
  [
    [north],
    pod('new', {
      topologySpreadConstraints: [{ topologyKey: 'constructor', maxSkew: 1, whenUnsatisfiable: 'DoNotSchedule' }],
    }),
    'Node a comes closest: it needs the label constructor.',
  ],
  // No node is closer than another to a claim that does not exist.
  [[north], pod('new', { volumes: [claimed('missing')] }), undefined],
];

t.test('the nearest miss names a node, and the change with which that node would do', (t) => {
  for (const [cluster, coming, advice] of misses) {
    const nodes = tableOf(snapshotOf(cluster));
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

const waitingClaim = [
  {
    apiVersion: 'storage.k8s.io/v1',
    kind: 'StorageClass',
    metadata: { name: 'late' },
    provisioner: 'other-disks',
    volumeBindingMode: 'WaitForFirstConsumer',
  },
  {
    apiVersion: 'v1',
    kind: 'PersistentVolumeClaim',
    metadata: { name: 'new', namespace: 'default' },
    spec: { storageClassName: 'late', accessModes: ['ReadWriteOnce'] },
  },
];

for (const [state, objects] of Object.entries({ bound: storage('new'), waiting: waitingClaim })) {
  t.test(`a ${state} claim is not read once for each node, when no node is near its limit of volumes`, async (t) => {
    const names = Array.from({ length: 100 }, (_none, i) => `n${i}`);
    const snapshot = snapshotOf([...names.flatMap((name) => [node(name), takesOneVolume(name)]), ...objects]);
    const context = contextOf(snapshot);
    let readings = 0;
    const cache: typeof context.cache = (kind) => {
      if (kind.plural.startsWith('persistentvolume')) readings++;
      return context.cache(kind);
    };
    const profile = composeProfile(await planProfile(defaultProfileConfiguration, '.'), { ...context, cache });
    const explained = explainPod(pod('new', { volumes: [claimed('new')] }), tableOf(snapshot), profile);
    t.equal(explained.filter(({ outcome }) => outcome === 'fits').length, 100);
    t.ok(readings < 20, `${readings} readings`);
  });
}

t.test('VolumeRestrictions: a ReadWriteOncePod claim is free once its pod has left, and no pod is scanned', (t) => {
  const holder = pod('holder', { nodeName: 'a', volumes: [claimed('data')] });
  const cluster = [north, ...storage('data', { accessModes: ['ReadWriteOncePod'] }), holder];
  const table = tableOf(snapshotOf(cluster));
  const scans = t.capture(table, 'placed', () => []);
  const cycles = cyclesOver(table, { profile: standardProfile(cluster), randomness: seededRandomness(1) });
  const coming = pod('new', { volumes: [claimed('data')] });
  t.equal(cycles.run(coming).outcome, 'unschedulable');
  table.removePod('default/holder');
  t.equal(cycles.run(coming).outcome, 'fits');
  t.same(scans(), []);
  t.end();
});

t.test('NodeResourcesFit: the end of a victim wakes no pod for room that was promised to another', (t) => {
  const table = tableOf(snapshotOf([node('a', { cpu: '4' })]));
  const fit = standardProfile([]).plugins.find(({ plugin }) => plugin.name === 'NodeResourcesFit')?.plugin;
  const preemptor = pod('preemptor', { cpu: '3', priority: 10 });
  const event = { type: 'podRemoved', pod: pod('victim'), node: 'a', promised: [preemptor] } as const;
  const wakes = (waiting: Pod): boolean | undefined => fit?.events?.podRemoved?.(waiting, event, table);
  t.equal(wakes(preemptor), true);
  t.equal(wakes(pod('equal', { cpu: '3', priority: 10 })), false);
  t.equal(wakes(pod('small', { cpu: '1', priority: 10 })), true);
  t.equal(wakes(pod('higher', { cpu: '3', priority: 11 })), true);
  t.end();
});
