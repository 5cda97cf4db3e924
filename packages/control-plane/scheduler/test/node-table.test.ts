/** Tests `NodeTable`, the scheduler's in-memory record of nodes and of the resources that their pods request. */
import fc from 'fast-check';
import t from 'tap';
import { parseLabelSelector } from '@flotilla/api';
import { NodeTable } from '@flotilla/scheduler';
import { node, pod } from './support/objects.ts';

t.test(
  "NodeTable counts a pod's requests only on the pod's latest node, and releases them when the pod is removed",
  (t) => {
    const table = new NodeTable();
    table.putNode(node('a'));
    table.putNode(node('b'));
    table.putPod('default/p', pod('p', { cpu: '1' }), 'a');
    table.putPod('default/p', pod('p', { cpu: '2' }), 'b');
    t.equal(table.placeOf('default/p'), 'b');
    const cpu = table.resource('cpu');
    t.same([cpu?.requested[0], cpu?.requested[1]], [0, 2000]);
    t.equal(table.removePod('default/p'), true);
    t.equal(table.removePod('default/p'), false);
    t.same([cpu?.requested[0], cpu?.requested[1]], [0, 0]);
    t.end();
  },
);

t.test('NodeTable handles a pod that is added before its node, and a node that is removed before its pod', (t) => {
  const table = new NodeTable();
  table.putPod('default/p', pod('p', { cpu: '1' }), 'late');
  t.equal(table.nodeCount, 0);
  t.equal(table.rowOf('late'), undefined);
  table.putNode(node('late'));
  const row = table.rowOf('late') ?? -1;
  t.equal(table.resource('cpu')?.requested[row], 1000);
  table.removeNode('late');
  t.same([...table.rows()], []);
  table.removePod('default/p');
  table.putNode(node('other', { cpu: '1' }));
  t.same([...table.rows()], [row], 'the row is used again');
  t.equal(table.resource('cpu')?.requested[row], 0);
  t.end();
});

t.test(
  'NodeTable restores the exact sum of requests after removing a pod whose huge request caused a loss of precision',
  (t) => {
    const table = new NodeTable();
    table.putNode(node('a'));
    table.putPod('default/before', pod('before', { cpu: '1' }), 'a');
    table.putPod('default/huge', pod('huge', { cpu: '9e18' }), 'a');
    table.putPod('default/after', pod('after', { cpu: '2' }), 'a');
    table.removePod('default/huge');
    t.same([table.resource('cpu')?.requested[0], table.resource('cpu')?.scoring[0]], [3000, 3000]);
    t.end();
  },
);

t.test("the scheduler's NodeTable starts tracking an extended resource only once a node offers that resource", (t) => {
  const table = new NodeTable();
  table.putNode(node('a'));
  table.putPod('default/p', pod('p', { overhead: { 'example.com/gpu': '1' } }), 'a');
  t.equal(table.resource('example.com/gpu'), undefined);
  table.putNode({ ...node('a'), status: { allocatable: { 'example.com/gpu': '2' } } });
  t.equal(table.resource('example.com/gpu')?.requested[0], 1);
  table.removePod('default/p');
  t.equal(table.resource('example.com/gpu')?.requested[0], 0);
  t.end();
});

t.test('NodeTable limits the number of topology labels whose domains it caches', (t) => {
  const table = new NodeTable();
  const first = table.domains('first');
  for (let i = 0; i < 1000; i++) table.domains(`label-${i}`);
  t.not(table.domains('first'), first);
  t.end();
});

type Change =
  | { readonly op: 'putNode' | 'removeNode'; readonly node: number }
  | { readonly op: 'putPod'; readonly node: number; readonly pod: number; readonly cpu: number }
  | { readonly op: 'removePod'; readonly pod: number };

interface Counted {
  readonly table: NodeTable;
  readonly nodes: Set<string>;
  readonly places: Map<string, { readonly node: string; readonly cpu: number }>;
}

/** Applies one change to both the node table and the simple model that the table is compared with. */
function apply(change: Change, { table, nodes, places }: Counted): void {
  switch (change.op) {
    case 'putNode':
      table.putNode(node(`n${change.node}`));
      nodes.add(`n${change.node}`);
      break;
    case 'removeNode':
      table.removeNode(`n${change.node}`);
      nodes.delete(`n${change.node}`);
      break;
    case 'putPod':
      table.putPod(`default/p${change.pod}`, pod(`p${change.pod}`, { cpu: `${change.cpu}m` }), `n${change.node}`);
      places.set(`default/p${change.pod}`, { node: `n${change.node}`, cpu: change.cpu });
      break;
    case 'removePod':
      table.removePod(`default/p${change.pod}`);
      places.delete(`default/p${change.pod}`);
      break;
  }
}

t.test("NodeTable's pod counts and CPU sums match a simple model after any sequence of changes", (t) => {
  const change: fc.Arbitrary<Change> = fc.oneof(
    fc.record({ op: fc.constant('putNode' as const), node: fc.nat(99) }),
    fc.record({ op: fc.constant('removeNode' as const), node: fc.nat(99) }),
    fc.record({ op: fc.constant('putPod' as const), node: fc.nat(99), pod: fc.nat(40), cpu: fc.nat(500) }),
    fc.record({ op: fc.constant('removePod' as const), pod: fc.nat(40) }),
  );
  fc.assert(
    fc.property(fc.array(change, { maxLength: 200 }), (changes) => {
      const table = new NodeTable();
      const nodes = new Set<string>();
      const places = new Map<string, { node: string; cpu: number }>();
      for (const one of changes) {
        apply(one, { table, nodes, places });
      }
      t.equal(table.nodeCount, nodes.size);
      for (const name of nodes) {
        const row = table.rowOf(name) ?? -1;
        const here = [...places.values()].filter((place) => place.node === name);
        const cpu = here.reduce((sum, place) => sum + place.cpu, 0);
        if (table.podCount(row) !== here.length) throw new Error(`${name} counts ${table.podCount(row)} pods`);
        if ((table.resource('cpu')?.requested[row] ?? 0) !== cpu) throw new Error(`${name} counts another sum of cpu`);
      }
    }),
  );
  t.end();
});

t.test(
  "NodeTable.countsOf scans only the pods that have the selector's label when it sees a new selector",
  async (t) => {
    const table = new NodeTable();
    const other = Proxy.revocable(pod('other', { labels: { app: 'db' } }), {});
    table.putPod('default/other', other.proxy, 'a');
    table.putPod('default/web', pod('web', { labels: { app: 'web' } }), 'b');
    other.revoke();
    const selector = parseLabelSelector('app=web');
    const { rows, pods } = table.countsOf({ key: 'web', namespaces: undefined, selector, countsTerminating: true });
    t.strictSame({ rows, pods }, { rows: [1], pods: [1] });
  },
);
