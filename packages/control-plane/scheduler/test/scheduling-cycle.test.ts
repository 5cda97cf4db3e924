/**
 * Tests the synchronous scheduling cycle with the standard plugins: which node it chooses, and the message when no node
 * fits.
 */
import { type Node, type Pod, type Service } from '@flotilla/api';
import { seededRandomness } from '@flotilla/base';
import fc from 'fast-check';
import t from 'tap';
import { type AnyPlugin, NodeTable, type Plugin, createProfile } from '@flotilla/scheduler';
import { cyclesOver, standardProfile } from './support/cycles.ts';
import { type PodDraft, node, pod } from './support/objects.ts';

interface Cluster {
  readonly nodes: readonly Node[];
  readonly placed?: readonly (readonly [Pod, string])[];
  readonly services?: readonly Service[];
}

function tableOf({ nodes, placed = [] }: Cluster): NodeTable {
  const table = new NodeTable();
  for (const one of nodes) table.putNode(one);
  for (const [one, name] of placed) table.putPod(`${one.metadata.namespace}/${one.metadata.name}`, one, name);
  return table;
}

function schedule(one: Pod, cluster: Cluster, table = tableOf(cluster)): string {
  const profile = standardProfile(cluster.services ?? []);
  const result = cyclesOver(table, { profile, randomness: seededRandomness(1) }).run(one);
  return result.outcome === 'fits' ? result.node : result.diagnosis.message;
}

t.test('the scheduling cycle reports that no nodes are available in a cluster without nodes', (t) => {
  t.equal(schedule(pod('p'), { nodes: [] }), 'no nodes available to schedule pods');
  t.end();
});

t.test('the message for an unschedulable pod gives the number of nodes for each rejection reason', (t) => {
  const nodes = [
    node('small', { cpu: '1' }),
    node('small-too', { cpu: '1' }),
    node('cordoned', { unschedulable: true }),
    node('tainted', { taints: [{ key: 'gpu', value: 'yes', effect: 'NoSchedule' }] }),
    node('full', { pods: '0' }),
  ];
  t.equal(
    schedule(pod('p', { cpu: '2' }), { nodes }),
    '0/5 nodes are available: 1 Too many pods, 1 node(s) had untolerated taint(s), ' +
      '1 node(s) were unschedulable, 2 Insufficient cpu.',
  );
  t.end();
});

t.test('NodeResourcesFit takes into account the requests of the pods that are already on a node', (t) => {
  const nodes = [node('a', { cpu: '2' }), node('b', { cpu: '2' })];
  t.equal(schedule(pod('p', { cpu: '1500m' }), { nodes, placed: [[pod('q', { cpu: '1' }), 'a']] }), 'b');
  t.end();
});

t.test(
  "NodeResourcesFit uses the sum of the containers' requests or the largest init container's request, whichever is larger",
  (t) => {
    const resources = (cpu: string) => ({ resources: { requests: { cpu } } });
    const withInit = (cpu: string): Pod => {
      const one = pod('p', { cpu: '1', initContainers: [{ name: 'init', image: 'node', ...resources(cpu) }] });
      return one;
    };
    t.equal(schedule(withInit('1500m'), { nodes: [node('a', { cpu: '2' })] }), 'a');
    t.match(schedule(withInit('3'), { nodes: [node('a', { cpu: '2' })] }), /Insufficient cpu/);
    t.end();
  },
);

t.test('NodeResourcesFit adds the requests of a sidecar to those of the regular containers', (t) => {
  const sidecar = { name: 's', image: 'node', restartPolicy: 'Always', resources: { requests: { cpu: '1500m' } } };
  const one = pod('p', { cpu: '1', initContainers: [sidecar] });
  t.match(schedule(one, { nodes: [node('a', { cpu: '2' })] }), /Insufficient cpu/);
  t.end();
});

t.test("NodeResourcesFit uses pod-level requests instead of the containers' requests", (t) => {
  const one = pod('p', { cpu: '1', resources: { requests: { cpu: '3' } } });
  t.match(schedule(one, { nodes: [node('a', { cpu: '2' })] }), /Insufficient cpu/);
  t.equal(schedule(one, { nodes: [node('a', { cpu: '3' })] }), 'a');
  t.end();
});

t.test('NodeName restricts a pod to the node in its spec.nodeName', (t) => {
  const nodes = [node('a'), node('b')];
  t.equal(schedule(pod('p', { nodeName: 'b' }), { nodes }), 'b');
  t.match(schedule(pod('p', { nodeName: 'c' }), { nodes }), /2 node\(s\) didn't match the requested node name/);
  t.end();
});

t.test('a pod with matching tolerations can be scheduled to a tainted and cordoned node', (t) => {
  const nodes = [node('a', { taints: [{ key: 'k', value: 'v', effect: 'NoExecute' }], unschedulable: true })];
  const cordon = { key: 'node.kubernetes.io/unschedulable', operator: 'Exists' };
  const tolerating = (...tolerations: NonNullable<PodDraft['tolerations']>): string =>
    schedule(pod('p', { tolerations }), { nodes });
  t.equal(tolerating(cordon, { key: 'k', value: 'v' }), 'a');
  t.equal(tolerating({ operator: 'Exists' }), 'a');
  t.match(tolerating(cordon, { key: 'k', value: 'other' }), /untolerated taint/);
  t.match(tolerating(cordon, { key: 'k', value: 'v', effect: 'NoSchedule' }), /untolerated taint/);
  t.end();
});

t.test('the scheduler prefers the node with fewer untolerated PreferNoSchedule taints', (t) => {
  const nodes = [node('a', { taints: [{ key: 'k', effect: 'PreferNoSchedule' }] }), node('b')];
  t.equal(schedule(pod('p'), { nodes }), 'b');
  t.end();
});

t.test("a node must match a pod's nodeSelector and at least one term of its required node affinity", (t) => {
  const nodes = [node('a', { labels: { disk: 'ssd', zone: '1' } }), node('b', { labels: { disk: 'ssd', zone: '2' } })];
  const affinity = (...zones: string[]) => ({
    nodeAffinity: {
      requiredDuringSchedulingIgnoredDuringExecution: {
        nodeSelectorTerms: zones.map((zone) => ({
          matchExpressions: [{ key: 'zone', operator: 'In', values: [zone] }],
        })),
      },
    },
  });
  t.equal(schedule(pod('p', { nodeSelector: { disk: 'ssd' }, affinity: affinity('2', '3') }), { nodes }), 'b');
  t.match(
    schedule(pod('p', { nodeSelector: { disk: 'hdd' }, affinity: affinity('2') }), { nodes }),
    /2 node\(s\) didn't match Pod's node affinity\/selector/,
  );
  t.end();
});

t.test('a pod whose node affinity selects a node by name is evaluated only against that node', (t) => {
  const byName = (...values: string[]) => ({
    nodeAffinity: {
      requiredDuringSchedulingIgnoredDuringExecution: {
        nodeSelectorTerms: [{ matchFields: [{ key: 'metadata.name', operator: 'In', values }] }],
      },
    },
  });
  const nodes = [node('a'), node('b'), node('c')];
  t.equal(schedule(pod('p', { affinity: byName('c') }), { nodes }), 'c');
  const unnamed = "node(s) didn't satisfy plugin(s) [NodeAffinity]";
  t.equal(schedule(pod('p', { affinity: byName('gone') }), { nodes }), `0/3 nodes are available: 3 ${unnamed}.`);
  t.equal(
    schedule(pod('p', { affinity: byName('c'), cpu: '5' }), { nodes }),
    `0/3 nodes are available: 1 Insufficient cpu, 2 ${unnamed}.`,
  );
  t.end();
});

t.test('nodes that a preFilter excludes are reported as rejected by that plugin, including during preemption', (t) => {
  const table = tableOf({ nodes: [node('a', { cpu: '1' }), node('b')] });
  const onlyFirst: Plugin = {
    name: 'OnlyFirst',
    preFilter: () => ({ outcome: 'filter', state: undefined, rows: [0] }),
  };
  const profile = createProfile('default-scheduler', [...standardProfile([]).plugins, { plugin: onlyFirst }]);
  const cycles = cyclesOver(table, { profile, randomness: seededRandomness(1) });
  const large = pod('p', { cpu: '2' });
  const message = "0/2 nodes are available: 1 Insufficient cpu, 1 node(s) didn't satisfy plugin(s) [OnlyFirst].";
  t.has(cycles.run(large), { diagnosis: { message } });
  t.equal(cycles.checkFor(large)(1)?.plugin, 'OnlyFirst');
  t.end();
});

t.test(
  'the Unschedulable message of a pod with a missing PVC states that reason without prefixing it with a number of nodes',
  (t) => {
    const volumes = [{ name: 'data', persistentVolumeClaim: { claimName: 'data' } }];
    t.equal(
      schedule(pod('p', { volumes }), { nodes: [node('a'), node('b')] }),
      '0/2 nodes are available: persistentvolumeclaim "data" not found.',
    );
    t.end();
  },
);

t.test('preferred node affinity decides between two feasible nodes', (t) => {
  const nodes = [node('a'), node('b', { labels: { fast: 'yes' } })];
  const preference = { matchExpressions: [{ key: 'fast', operator: 'Exists' }] };
  const affinity = {
    nodeAffinity: { preferredDuringSchedulingIgnoredDuringExecution: [{ weight: 5, preference }] },
  };
  t.equal(schedule(pod('p', { affinity }), { nodes }), 'b');
  t.end();
});

t.test('the scheduler prefers the node with fewer requested resources by default', (t) => {
  const nodes = [node('a'), node('b')];
  t.equal(schedule(pod('p', { cpu: '1' }), { nodes, placed: [[pod('q', { cpu: '1', memory: '1Gi' }), 'a']] }), 'b');
  t.end();
});

t.test('the scheduler spreads the pods of a Service across nodes by default', (t) => {
  const web = { app: 'web' };
  const service = { apiVersion: 'v1', kind: 'Service', metadata: { name: 'web', namespace: 'default' } };
  const cluster: Cluster = {
    nodes: ['a', 'b', 'c'].map((name) => node(name)),
    services: [{ ...service, spec: { selector: web } }],
  };
  const table = tableOf(cluster);
  const chosen: string[] = [];
  for (let i = 0; i < 6; i++) {
    const one = pod(`web-${i}`, { labels: web });
    const name = schedule(one, cluster, table);
    chosen.push(name);
    table.putPod(`default/web-${i}`, one, name);
  }
  t.same(chosen.slice(0, 3).sort(), ['a', 'b', 'c']);
  t.same(chosen.slice(3).sort(), ['a', 'b', 'c']);
  t.end();
});

t.test(
  'a DoNotSchedule spread constraint rejects a node that would exceed maxSkew and a node without the topology label',
  (t) => {
    const web = { app: 'web' };
    const topologySpreadConstraints = [
      {
        topologyKey: 'zone',
        maxSkew: 1,
        whenUnsatisfiable: 'DoNotSchedule',
        labelSelector: { matchLabels: web },
      },
    ];
    const nodes = [node('a', { labels: { zone: '1' } }), node('b', { labels: { zone: '2' }, cpu: '1' }), node('c')];
    const one = pod('p', { labels: web, cpu: '2', topologySpreadConstraints });
    t.equal(schedule(one, { nodes }), 'a');
    t.equal(
      schedule(one, { nodes, placed: [[pod('q', { labels: web }), 'a']] }),
      "0/3 nodes are available: 1 Insufficient cpu, 1 node(s) didn't match pod topology spread constraints, " +
        "1 node(s) didn't match pod topology spread constraints (missing required label).",
    );
    t.end();
  },
);

t.test('the scheduler never overcommits a node, and rejects a pod only if it fits on no node', (t) => {
  const amounts = fc.record({ cpu: fc.integer({ min: 0, max: 3000 }), memory: fc.integer({ min: 0, max: 4096 }) });
  fc.assert(
    fc.property(
      fc.array(amounts, { minLength: 1, maxLength: 4 }),
      fc.array(amounts, { maxLength: 30 }),
      (sizes, asks) => {
        const nodes = sizes.map(({ cpu, memory }, i) =>
          node(`n${i}`, { cpu: `${cpu}m`, memory: `${memory}Mi`, pods: '5' }),
        );
        const cluster = { nodes };
        const table = tableOf(cluster);
        const used = new Map<string, { cpu: number; memory: number; pods: number }>();
        asks.forEach(({ cpu, memory }, i) => {
          const one = pod(`p${i}`, { cpu: `${cpu}m`, memory: `${memory}Mi` });
          const name = schedule(one, cluster, table);
          const row = sizes[Number(name.slice(1))];
          if (!name.startsWith('n') || !row) {
            const fitsSomewhere = sizes.some((size, n) => {
              const now = used.get(`n${n}`) ?? { cpu: 0, memory: 0, pods: 0 };
              return now.cpu + cpu <= size.cpu && now.memory + memory <= size.memory && now.pods < 5;
            });
            if (fitsSomewhere) throw new Error(`p${i} fits, but: ${name}`);
            return;
          }
          const before = used.get(name) ?? { cpu: 0, memory: 0, pods: 0 };
          const now = { cpu: before.cpu + cpu, memory: before.memory + memory, pods: before.pods + 1 };
          if (now.cpu > row.cpu || now.memory > row.memory || now.pods > 5)
            throw new Error(`${name} is over-committed`);
          used.set(name, now);
          table.putPod(`default/p${i}`, one, name);
        });
      },
    ),
    { numRuns: 100 },
  );
  t.end();
});

/**
 * Returns a function that schedules a pod with the standard plugins plus an uncached filter plugin, which passes only
 * the nodes that `isOpen` accepts.
 */
function withGatekeeper(table: NodeTable, isOpen: (name: string) => boolean): () => string {
  const closed = { reasons: ['closed'], resolvable: false };
  const gatekeeper: Plugin = {
    name: 'Gatekeeper',
    filter: (_pod, nodes, row) => (isOpen(nodes.nameOf(row)) ? undefined : closed),
  };
  const profile = createProfile('gated', [...standardProfile([]).plugins, { plugin: gatekeeper }]);
  const cycles = cyclesOver(table, { profile, randomness: seededRandomness(1) });
  return () => {
    const result = cycles.run(pod('p', { cpu: '1' }));
    return result.outcome === 'fits' ? result.node : result.diagnosis.message;
  };
}

/** A hundred nodes. Every tenth node has more CPU than the rest, so those ten tie for the highest score. */
const hundredNodes = Array.from({ length: 100 }, (_none, i) => node(`n${i}`, { cpu: i % 10 === 3 ? '64' : '2' }));

t.test(
  'the scheduling cycle stops filtering once a top-scoring node passes, and picks randomly among the top-scoring nodes',
  (t) => {
    let asked = 0;
    const choose = withGatekeeper(tableOf({ nodes: hundredNodes }), (name) => {
      asked++;
      return name !== 'n13';
    });
    const chosen = new Set(Array.from({ length: 200 }, choose));
    t.strictSame([...chosen].sort(), ['n23', 'n3', 'n33', 'n43', 'n53', 'n63', 'n73', 'n83', 'n93']);
    t.ok(asked < 300, `${asked} questions`);
    t.end();
  },
);

t.test('the scheduling cycle falls back to lower-scoring nodes when a filter rejects all top-scoring nodes', (t) => {
  const table = tableOf({ nodes: hundredNodes, placed: [[pod('there', { cpu: '1' }), 'n7']] });
  t.equal(withGatekeeper(table, (name) => name === 'n7' || name === 'n98')(), 'n98');
  t.equal(withGatekeeper(table, () => false)(), '0/100 nodes are available: 100 closed.');
  t.end();
});

t.test(
  'the scheduler skips PodTopologySpread scoring if the zone with the fewest matching pods already contains a top-scoring node',
  (t) => {
    const labels = { app: 'web' };
    const topologySpreadConstraints = [
      { topologyKey: 'zone', maxSkew: 1, whenUnsatisfiable: 'ScheduleAnyway', labelSelector: { matchLabels: labels } },
    ];
    const decide = (cpuInSouth: string): { readonly node: string | undefined; readonly scored: number } => {
      let scored = 0;
      const plugins = standardProfile([]).plugins.map(({ plugin, weight }) => {
        const score: AnyPlugin['score'] = (...args) => (scored++, plugin.score?.(...args) ?? 0);
        return { weight, plugin: plugin.name === 'PodTopologySpread' ? { ...plugin, score } : plugin };
      });
      const [north, south] = [{ labels: { zone: 'north' } }, { labels: { zone: 'south' }, cpu: cpuInSouth }];
      const nodes = [node('taken', north), node('north', north), node('south', south)];
      const table = tableOf({ nodes, placed: [[pod('there', { labels, cpu: '1' }), 'taken']] });
      const cycles = cyclesOver(table, { profile: createProfile('counted', plugins), randomness: seededRandomness(1) });
      const result = cycles.run(pod('p', { labels, cpu: '1', topologySpreadConstraints }));
      return { node: result.outcome === 'fits' ? result.node : undefined, scored };
    };
    t.strictSame(decide('8'), { node: 'south', scored: 0 });
    t.strictSame(decide('2'), { node: 'south', scored: 3 });
    t.end();
  },
);

t.test('createProfile rejects duplicate plugins, a weight of 0, and a missing queueSort or bind plugin', (t) => {
  t.throws(() => createProfile('mine', [{ plugin: { name: 'A' } }, { plugin: { name: 'A' }, weight: 0 }]), {
    message:
      'profile mine: plugin A is listed twice; the weight of A must be above 0; ' +
      'exactly one plugin must sort the queue, not 0; at least one bind plugin is required',
  });
  t.end();
});
