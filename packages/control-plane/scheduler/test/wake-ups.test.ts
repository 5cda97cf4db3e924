/** Changes after which a rejected pod is tried again at once, and not after five minutes. A row for each change. */
import { type Node, type Pod, type PodAffinityTerm, namespaces, nodes, pods } from '@flotilla/api';
import type { ApiClient } from '@flotilla/api-client';
import t from 'tap';
import { cluster } from './support/cluster.ts';
import { type PodDraft, node, pod } from './support/objects.ts';

interface Row {
  readonly change: string;
  readonly nodes: readonly Node[];
  /** Made in this order, before the pod that waits. */
  readonly pods?: readonly Pod[];
  readonly waiting: PodDraft;
  happen(client: ApiClient): Promise<unknown>;
  /** The node that the waiting pod then has, or is promised. */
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
    change: 'the first node comes',
    nodes: [],
    waiting: {},
    happen: (client) => client.resource(nodes).create(a),
    gets: 'a',
  },
  {
    change: 'this scheduler places the partner',
    nodes: [a],
    waiting: near(),
    happen: create(pod('other', { labels: db })),
    gets: 'a',
  },
  {
    change: 'this scheduler evens out the spread',
    nodes: [a, small],
    pods: [pod('first', { labels: db, nodeName: 'a' })],
    waiting: { ...spread, cpu: '2' },
    happen: create(pod('second', spread)),
    gets: 'a',
  },
  {
    change: 'the deletion of a counted pod begins',
    nodes: [a, small],
    pods: [pod('first', { labels: db, nodeName: 'a' })],
    waiting: { ...spread, cpu: '2' },
    happen: (client) => client.resource(pods).delete(named('first')),
    gets: 'a',
  },
  {
    change: 'a placed pod gets the label of the partner',
    nodes: [a],
    pods: [pod('other', { nodeName: 'a' })],
    waiting: near(),
    happen: relabel('db'),
    gets: 'a',
  },
  {
    change: 'a placed pod loses the label that repels',
    nodes: [a],
    pods: [pod('other', { nodeName: 'a', labels: db })],
    waiting: away(),
    happen: relabel('web'),
    gets: 'a',
  },
  {
    change: 'a placed pod becomes smaller',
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
    change: 'the last pod of its group ends',
    nodes: [a, small],
    pods: [pod('other', { nodeName: 'b', labels: db })],
    waiting: { ...near(), labels: db, cpu: '2' },
    happen: end('other'),
    gets: 'a',
  },
  {
    change: 'the node of a pod that repels leaves the zone',
    nodes: [inZone('a'), inZone('b')],
    pods: [pod('other', { nodeName: 'b', labels: db })],
    waiting: away({ ...term, topologyKey: 'zone' }),
    happen: (client) => client.resource(nodes).delete({ name: 'b' }),
    gets: 'a',
  },
  {
    change: 'the namespace of the partner gets its label',
    nodes: [a],
    pods: [pod('other', { nodeName: 'a', labels: db })],
    waiting: near({ ...term, namespaceSelector: { matchLabels: { team: 'x' } } }),
    happen: (client) =>
      client.resource(namespaces).patch({ name: 'default' }, merge({ metadata: { labels: { team: 'x' } } })),
    gets: 'a',
  },
  {
    change: 'the pod that was promised the room is deleted',
    nodes: [a],
    pods: [pod('victim', { nodeName: 'a', cpu: '2' }), pod('urgent', { cpu: '4', priority: 10 })],
    waiting: { cpu: '1' },
    happen: end('urgent'),
    gets: 'a',
  },
  {
    change: 'the pod that was promised the room goes elsewhere',
    nodes: [a],
    pods: [pod('victim', { nodeName: 'a', cpu: '2' }), pod('urgent', { cpu: '4', priority: 10 })],
    // The new node has no room for the pod that waits.
    waiting: { cpu: '1', memory: '2Gi' },
    happen: (client) => client.resource(nodes).create(node('c', { memory: '1Gi' })),
    gets: 'a',
  },
  {
    change: 'the end of an important pod makes preemption possible',
    nodes: [a],
    pods: [pod('important', { nodeName: 'a', cpu: '2', priority: 20 }), pod('victim', { nodeName: 'a', cpu: '2' })],
    waiting: { cpu: '3', priority: 10 },
    happen: end('important'),
    gets: 'a',
  },
  {
    change: 'a node grows so that preemption is possible',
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
  t.test(`a pod is tried again when ${row.change}`, async (t) => {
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
