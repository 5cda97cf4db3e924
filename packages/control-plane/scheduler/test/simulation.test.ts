/**
 * Tests the analyses of `flotilla simulate`: which pods a change preempts, how few nodes the workload needs, and which
 * node and zone failures it survives.
 */
import { fileURLToPath } from 'node:url';
import { type KubeObject, type Pod, bindCompletedAnnotation, everyNode, placeOnNode } from '@flotilla/api';
import { seededRandomness } from '@flotilla/base';
import { type Analysis, type Simulation, loadProfiles, simulate, buildSnapshot } from '@flotilla/scheduler';
import t from 'tap';
import { type PodDraft, node, pod } from './support/objects.ts';

const zone = 'topology.kubernetes.io/zone';
const hostname = 'kubernetes.io/hostname';
const several = <T>(length: number, make: (i: number) => T): T[] => Array.from({ length }, (_, i) => make(i));

function owned(name: string, draft: PodDraft, kind = 'ReplicaSet'): Pod {
  const made = pod(name, draft);
  const ownerReferences = [{ apiVersion: 'apps/v1', kind, name: 'owner', uid: 'owner', controller: true }];
  return { ...made, metadata: { ...made.metadata, ownerReferences } };
}

interface Asked {
  readonly coming?: readonly Pod[];
  readonly analyses?: readonly Analysis[];
  /** The name of a scheduler configuration in `cluster-configs/schedulers`. */
  readonly config?: string;
  readonly signal?: AbortSignal;
}

async function simulated(objects: readonly KubeObject[], asked: Asked): Promise<Simulation> {
  const { coming = [], analyses = [], config, signal = new AbortController().signal } = asked;
  const snapshot = buildSnapshot(objects);
  const file =
    config && fileURLToPath(new URL(`../../../../cluster-configs/schedulers/${config}.yaml`, import.meta.url));
  const change = {
    claims: [],
    replaced: [],
    pods: coming.map((one) => ({ pod: one, claims: [] })),
    further: undefined,
  };
  const profiles = await loadProfiles(snapshot, file);
  return simulate({ snapshot, change, analyses, profiles, randomness: seededRandomness(1), most: 0, signal });
}

const compacted = async (objects: readonly KubeObject[], config?: string) =>
  (await simulated(objects, { analyses: ['compaction'], ...(config && { config }) })).compaction;

/**
 * Simulates every node and zone failure. Returns the pods that are left without a node, keyed by the name of the failed
 * node or zone.
 */
async function stranded(objects: readonly KubeObject[]): Promise<Record<string, readonly string[]>> {
  const { failures = [] } = await simulated(objects, { analyses: ['failures'] });
  return Object.fromEntries(
    failures.map((one) => [one.name, one.stranded.map(({ pod }) => pod.replace('default/', ''))]),
  );
}

t.test(
  'simulate preempts the lowest-priority pods and reports whether each victim is rescheduled, pending or not recreated',
  async (t) => {
    const { evictions } = await simulated(
      [
        node('a'),
        node('b', { cpu: '1' }),
        owned('moves', { nodeName: 'a', cpu: '1', priority: 2 }),
        owned('waits', { nodeName: 'a', cpu: '1', priority: 1 }),
        pod('bare', { nodeName: 'a', cpu: '1' }),
        owned('stays', { nodeName: 'a', cpu: '1', priority: 3 }),
      ],
      { coming: [pod('urgent', { cpu: '3', priority: 10 })] },
    );
    t.equal(evictions.length, 3);
    t.match(evictions, [
      { pod: 'default/moves', node: 'a', by: 'default/urgent', afterwards: { outcome: 'fits', node: 'b' } },
      { pod: 'default/waits', afterwards: { outcome: 'waits' } },
      { pod: 'default/bare', afterwards: { outcome: 'gone' } },
    ]);
  },
);

t.test(
  'with the scheduler preset "cell", a production-priority pod can be preempted only by a system-critical pod',
  async (t) => {
    const cluster = [
      node('a'),
      node('b', { cpu: '3' }),
      owned('production', { nodeName: 'a', cpu: '3', priority: 9000 }),
      owned('batch', { nodeName: 'b', cpu: '3', priority: 5000 }),
    ];
    const victims = async (priority: number, config: string) =>
      (await simulated(cluster, { coming: [pod('new', { cpu: '4', priority })], config })).evictions.map(
        ({ pod }) => pod,
      );
    t.strictSame(await victims(9500, 'packing'), ['default/production', 'default/batch']);
    t.strictSame(await victims(9500, 'cell'), []);
    t.strictSame(await victims(2_000_000_000, 'cell'), ['default/production', 'default/batch']);
  },
);

t.test(
  "with bin packing, the simulated minimum cluster size just covers the pods' total requests, while spreading needs far more nodes",
  async (t) => {
    const work = several(44, (i) => pod(`p${i}`, i < 4 ? { cpu: '4', memory: '8Gi' } : { cpu: '1', memory: '2Gi' }));
    const cluster = [...several(50, (i) => node(`n${i}`)), ...work];
    t.match(await compacted(cluster, 'packing'), {
      nodes: 14,
      sumOfRequests: 14,
      usableNodes: 50,
      trials: { length: 11 },
    });
    t.ok(((await compacted(cluster))?.nodes ?? 0) > 14 / 0.6);
  },
);

t.test(
  'the simulation of the minimum cluster size clones nodes, including their DaemonSet pods, if the workload does not fit the cluster',
  async (t) => {
    const cluster = [node('n'), owned('agent', { nodeName: 'n', cpu: '2' }, 'DaemonSet')];
    const result = await compacted([...cluster, ...several(6, (i) => pod(`p${i}`, { cpu: '1' }))]);
    t.match(result, { nodes: 3, sumOfRequests: 3, usage: [{ node: 'n', pods: 3 }, { node: 'n+1' }, { node: 'n+2' }] });
  },
);

t.test(
  'the simulation of the minimum cluster size keeps a node that a pod is pinned to, and ignores cordoned nodes and oversized pods',
  async (t) => {
    const result = await compacted([
      ...several(20, (i) => node(`n${i}`)),
      node('cordoned', { unschedulable: true }),
      pod('pinned', { nodeSelector: { [hostname]: 'n7' } }),
      pod('free'),
      pod('huge', { cpu: '5' }),
    ]);
    t.match(result, { nodes: 1, usableNodes: 20, unschedulable: ['default/huge'], usage: [{ node: 'n7' }] });
  },
);

t.test(
  'the simulation of the minimum cluster size places pods that are pinned to a node, even when it is allowed to leave a few pods pending',
  async (t) => {
    const nodes = several(4, (i) => node(`n${i}`, { pods: '1000' }));
    const pinned = several(2, (i) => pod(`db${i}`, { cpu: '4', nodeSelector: { [hostname]: `n${i}` } }));
    const urgent = several(8, (i) => pod(`p${i}`, { cpu: '1', priority: 1 }));
    t.match(await compacted([...nodes, ...pinned, ...urgent], 'packing'), { nodes: 4, pending: { length: 0 } });
    t.match(await compacted([...nodes, ...pinned, ...several(500, (i) => pod(`p${i}`))]), { nodes: 2 });
  },
);

t.test(
  'the simulation of the minimum cluster size satisfies pod affinity, and terminates even if no number of nodes can satisfy an anti-affinity rule',
  async (t) => {
    const to = (app: string, topologyKey: string) => ({
      requiredDuringSchedulingIgnoredDuringExecution: [{ topologyKey, labelSelector: { matchLabels: { app } } }],
    });
    const nodes = several(4, (i) => node(`n${i}`, { labels: { [zone]: 'only' } }));
    const apart = (key: string) =>
      several(3, (i) => pod(`db${i}`, { labels: { app: 'db' }, affinity: { podAntiAffinity: to('db', key) } }));
    const cache = pod('cache', { priority: 1, affinity: { podAffinity: to('db', hostname) } });
    t.match(await compacted([...nodes, cache, ...apart(hostname)]), { nodes: 3, pending: { length: 0 } });
    t.match(await compacted([...nodes, ...apart(zone)]), { nodes: 1, pending: { length: 2 } });
  },
);

t.test(
  'the failure simulation finds a workload that survives the loss of any one node but not the loss of a zone',
  async (t) => {
    const names = ['a1', 'a2', 'b1'];
    const cluster = names.flatMap((name) => [
      node(name, { labels: { [zone]: name.slice(0, 1) } }),
      owned(`on-${name}`, { nodeName: name, cpu: '2' }),
      owned(`agent-${name}`, { nodeName: name }, 'DaemonSet'),
    ]);
    t.strictSame(await stranded(cluster), { a: ['on-a2'], b: [], a1: [], a2: [], b1: [] });
  },
);

t.test(
  'the node failure simulation reports the pods that would not run again: pods without a controller, and displaced pods that fit on no other node',
  async (t) => {
    const cluster = [
      ...['a', 'b', 'c'].map((name) => node(name)),
      owned('high', { nodeName: 'a', cpu: '4', priority: 2 }),
      owned('low', { nodeName: 'b', cpu: '4' }),
      pod('bare', { nodeName: 'c', cpu: '4', priority: 3 }),
    ];
    t.strictSame(await stranded(cluster), { a: ['low'], b: ['low'], c: ['bare'] });
  },
);

t.test('the failure simulation strands the pods that their controllers would not move', async (t) => {
  const withClaim = (mode: string) => [
    {
      apiVersion: 'v1',
      kind: 'PersistentVolumeClaim',
      metadata: { namespace: 'default', name: 'data', annotations: { [bindCompletedAnnotation]: 'yes' } },
      spec: { accessModes: [mode], volumeName: 'data' },
    },
    owned('p', { nodeName: 'a', volumes: [{ name: 'data', persistentVolumeClaim: { claimName: 'data' } }] }),
  ];
  const pinning = {
    apiVersion: 'apps/v1',
    kind: 'ReplicaSet',
    metadata: { namespace: 'default', name: 'owner' },
    spec: { selector: { matchLabels: { app: 'p' } }, template: { spec: { nodeName: 'a' } } },
  };
  const cases: readonly (readonly [readonly KubeObject[], RegExp])[] = [
    [[owned('p', { nodeName: 'a' }, 'StatefulSet')], /StatefulSet's pod is replaced only/],
    [withClaim('ReadWriteOnce'), /claim is replaced only/],
    [withClaim('ReadWriteOncePod'), /claim is replaced only/],
    [[pinning, owned('p', { nodeName: 'a' })], /sets nodeName/],
    [[owned('p', { nodeName: 'a', tolerations: [{ operator: 'Exists' }] })], /without a time limit/],
  ];
  for (const [objects, why] of cases) {
    const { failures = [] } = await simulated([node('a'), node('b'), ...objects], { analyses: ['failures'] });
    const loss = failures.find(({ name }) => name === 'a');
    t.match(loss, { moved: 0, stranded: [{ pod: 'default/p', why }] });
  }
  const perNode = {
    apiVersion: 'v1',
    kind: 'PersistentVolume',
    metadata: { name: 'data', labels: placeOnNode(everyNode).labels },
    spec: { claimRef: { namespace: 'default', name: 'data' } },
  };
  const ofSwarm = await simulated([node('a'), node('b'), perNode, ...withClaim('ReadWriteOnce')], {
    analyses: ['failures'],
  });
  t.match(
    ofSwarm.failures?.find(({ name }) => name === 'a'),
    { moved: 1 },
    'each node has its own directory',
  );
  const coming = [owned('p', { nodeName: 'a' })];
  const { failures = [] } = await simulated([node('a'), node('b')], { coming, analyses: ['failures'] });
  const lost = failures.flatMap((failure) => failure.stranded);
  t.match(lost, [{ why: /sets nodeName/ }]);
});

t.test(
  'in the failure simulation, a failed zone still counts for a spread constraint, so the pods from that zone stay pending',
  async (t) => {
    const labels = { app: 'web' };
    const topologySpreadConstraints = [
      { topologyKey: zone, maxSkew: 1, whenUnsatisfiable: 'DoNotSchedule', labelSelector: { matchLabels: labels } },
    ];
    const cluster = ['a', 'b'].flatMap((name) => [
      node(`${name}1`, { labels: { [zone]: name } }),
      owned(`web-${name}`, { nodeName: `${name}1`, labels, topologySpreadConstraints }),
    ]);
    t.match(await stranded(cluster), { a: ['web-a'], b: ['web-b'] });
  },
);

t.test(
  'aborting the signal of simulate cancels both the search for the minimum cluster size and the failure analysis',
  async (t) => {
    for (const question of ['compaction', 'failures'] as const) {
      await t.rejects(simulated([node('a')], { analyses: [question], signal: AbortSignal.abort() }), /aborted/);
    }
  },
);
