/**
 * Tests the cluster changes that make the scheduler retry a rejected pod immediately instead of after five minutes.
 * Each row of the table covers one change.
 */
import { type Node, type Pod, type PodAffinityTerm, namespaces, nodes, pods } from '@flotilla/api';
import type { ApiClient } from '@flotilla/api-client';
import t from 'tap';
import { cluster } from './support/cluster.ts';
import { type PodDraft, node, pod } from './support/objects.ts';

interface Row {
  readonly change: string;
  readonly nodes: readonly Node[];
  /** The other pods, which are created in this order before the pending pod. */
  readonly pods?: readonly Pod[];
  readonly waiting: PodDraft;
  happen(client: ApiClient): Promise<unknown>;
  /** The node that the pending pod is expected to be bound or nominated to after the change. */
  readonly gets: string;
}

const hostname = 'kubernetes.io/hostname';
const db = { app: 'db' };
const term: PodAffinityTerm = { topologyKey: hostname, labelSelector: { matchLabels: db } };
const near = (one = term) => ({ affinity: { podAffinity: { requiredDuringSchedulingIgnoredDuringExecution: [one] } } });
const away = (one = term) => ({
  affinity: { podAntiAffinity: { requiredDuringSchedulingIgnoredDuringExecution: [one] } },
});
const spread = { labels: db, topologySpreadConstraints: [{ ...term, maxSkew: 1, whenUnsatisfiable: 'DoNotSchedule' }] };
const named = (name: string) => ({ namespace: 'default', name });
const merge = (body: unknown) => ({ type: 'application/merge-patch+json', body }) as const;
const create = (one: Pod) => (client: ApiClient) => client.resource(pods).create(one);
const end = (name: string) => (client: ApiClient) =>
  client.resource(pods).delete(named(name), { gracePeriodSeconds: 0 });
const relabel = (app: string) => (client: ApiClient) =>
  client.resource(pods).patch(named('other'), merge({ metadata: { labels: { app } } }));
const [a, small] = [node('a'), node('b', { cpu: '1' })];
const inZone = (name: string, cpu = '4'): Node => node(name, { cpu, labels: { zone: 'north' } });

const rows: readonly Row[] = [
  {
    change: 'the first node is added',
    nodes: [],
    waiting: {},
    happen: (client) => client.resource(nodes).create(a),
    gets: 'a',
  },
  {
    change: 'a pod that matches its affinity is scheduled',
    nodes: [a],
    waiting: near(),
    happen: create(pod('other', { labels: db })),
    gets: 'a',
  },
  {
    change: 'scheduling another pod reduces the skew of its spread constraint',
    nodes: [a, small],
    pods: [pod('first', { labels: db, nodeName: 'a' })],
    waiting: { ...spread, cpu: '2' },
    happen: create(pod('second', spread)),
    gets: 'a',
  },
  {
    change: 'a pod that its spread constraint counts starts terminating',
    nodes: [a, small],
    pods: [pod('first', { labels: db, nodeName: 'a' })],
    waiting: { ...spread, cpu: '2' },
    happen: (client) => client.resource(pods).delete(named('first')),
    gets: 'a',
  },
  {
    change: 'a running pod gains the label that its affinity requires',
    nodes: [a],
    pods: [pod('other', { nodeName: 'a' })],
    waiting: near(),
    happen: relabel('db'),
    gets: 'a',
  },
  {
    change: 'a running pod loses the label that its anti-affinity matches',
    nodes: [a],
    pods: [pod('other', { nodeName: 'a', labels: db })],
    waiting: away(),
    happen: relabel('web'),
    gets: 'a',
  },
  {
    change: 'a running pod is resized to smaller requests',
    nodes: [a],
    pods: [pod('other', { nodeName: 'a', cpu: '4' })],
    waiting: { cpu: '1' },
    happen: (client) =>
      client
        .resource(pods)
        .patch(named('other'), merge({ spec: { containers: pod('other', { cpu: '3' }).spec.containers } }), {
          subresource: 'resize',
        }),
    gets: 'a',
  },
  {
    change: 'the last other pod of its affinity group is deleted',
    nodes: [a, small],
    pods: [pod('other', { nodeName: 'b', labels: db })],
    waiting: { ...near(), labels: db, cpu: '2' },
    happen: end('other'),
    gets: 'a',
  },
  {
    change: 'the node of a pod that matches its anti-affinity is deleted',
    nodes: [inZone('a'), inZone('b')],
    pods: [pod('other', { nodeName: 'b', labels: db })],
    waiting: away({ ...term, topologyKey: 'zone' }),
    happen: (client) => client.resource(nodes).delete({ name: 'b' }),
    gets: 'a',
  },
  {
    change: 'a namespace gains the label that its affinity term selects',
    nodes: [a],
    pods: [pod('other', { nodeName: 'a', labels: db })],
    waiting: near({ ...term, namespaceSelector: { matchLabels: { team: 'x' } } }),
    happen: (client) =>
      client.resource(namespaces).patch({ name: 'default' }, merge({ metadata: { labels: { team: 'x' } } })),
    gets: 'a',
  },
  {
    change: 'the nominated pod that blocked it is deleted',
    nodes: [a],
    pods: [pod('victim', { nodeName: 'a', cpu: '2' }), pod('urgent', { cpu: '4', priority: 10 })],
    waiting: { cpu: '1' },
    happen: end('urgent'),
    gets: 'a',
  },
  {
    change: 'the nominated pod that blocked it is scheduled to another node',
    nodes: [a],
    pods: [pod('victim', { nodeName: 'a', cpu: '2' }), pod('urgent', { cpu: '4', priority: 10 })],
    // The pending pod requests more memory than the new node has, so only the nominated pod can move there.
    waiting: { cpu: '1', memory: '2Gi' },
    happen: (client) => client.resource(nodes).create(node('c', { memory: '1Gi' })),
    gets: 'a',
  },
  {
    change: 'deleting a higher-priority pod makes preemption possible',
    nodes: [a],
    pods: [pod('important', { nodeName: 'a', cpu: '2', priority: 20 }), pod('victim', { nodeName: 'a', cpu: '2' })],
    waiting: { cpu: '3', priority: 10 },
    happen: end('important'),
    gets: 'a',
  },
  {
    change: 'a node gains enough allocatable CPU to make preemption possible',
    nodes: [small],
    pods: [pod('victim', { nodeName: 'b', cpu: '1' })],
    waiting: { cpu: '2', priority: 10 },
    happen: (client) =>
      client
        .resource(nodes)
        .patch({ name: 'b' }, merge({ status: { allocatable: { cpu: '2' } } }), { subresource: 'status' }),
    gets: 'b',
  },
];

for (const row of rows) {
  t.test(`the scheduler retries a pending pod when ${row.change}`, async (t) => {
    const { client, run, pod: get } = await cluster(t);
    const nodeOfWaiting = async (): Promise<string | undefined> => {
      const { spec, status } = await get('waiting');
      return spec.nodeName ?? status?.nominatedNodeName;
    };
    await client
      .resource(namespaces)
      .create({ apiVersion: 'v1', kind: 'Namespace', metadata: { name: 'default' } } as never);
    for (const one of row.nodes) await client.resource(nodes).create(one);
    for (const one of [...(row.pods ?? []), pod('waiting', row.waiting)]) await client.resource(pods).create(one);
    await run(1000);
    t.equal(await nodeOfWaiting(), undefined);
    await row.happen(client);
    await run(1000);
    t.equal(await nodeOfWaiting(), row.gets);
  });
}
