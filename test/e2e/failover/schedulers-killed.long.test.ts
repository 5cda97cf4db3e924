/**
 * Runs two schedulers, and repeatedly kills or pauses the leader while pods are being bound. No pod may be bound twice,
 * and no node may be overcommitted. A paused scheduler still acts as the leader when it resumes, so for a moment both
 * schedule at once.
 */
import { sized } from '@flotilla/base/test/support/test-run';
import { type Pod, nodes, pods } from '@flotilla/api';
import { type ApiClient, createApiClient, loadKubeconfig } from '@flotilla/api-client';
import { until } from '@flotilla/base/test/support/until';
import t from 'tap';
import { type Teardown, startCluster } from '../../support/cluster.ts';
import { untilLed } from '../../support/objects.ts';

const nodeCount = sized({ small: 8, full: 20 });
const podsPerNode = 20;
const places = nodeCount * podsPerNode;
const rounds = 6;
/** The number of pods that each round creates. All rounds together create more pods than the nodes can hold. */
const podsPerRound = places / 5;

interface Placements {
  /** For each pod, the nodes that it has been seen bound to. */
  readonly nodesOf: ReadonlyMap<string, ReadonlySet<string>>;
  /** For each node, the number of pods that have been seen bound to it. */
  readonly podsOn: ReadonlyMap<string, number>;
  readonly bound: () => number;
}

/** Watches all pods, and records every node that each pod is bound to. */
async function followPods(t: Teardown, client: ApiClient): Promise<Placements> {
  const { resourceVersion } = await client.resource(pods).list();
  const over = new AbortController();
  const nodesOf = new Map<string, Set<string>>();
  const podsOn = new Map<string, number>();
  const follow = async (): Promise<void> => {
    for await (const { object } of client.resource(pods).watch({ resourceVersion, signal: over.signal })) {
      const { metadata, spec } = object as Pod;
      const { nodeName = '' } = spec;
      const seen = nodesOf.get(metadata.name) ?? new Set();
      if (nodeName === '' || seen.has(nodeName)) continue;
      nodesOf.set(metadata.name, seen.add(nodeName));
      podsOn.set(nodeName, (podsOn.get(nodeName) ?? 0) + 1);
    }
  };
  const following = follow().catch((error: unknown) => {
    if (!over.signal.aborted) throw error;
  });
  t.teardown(async () => {
    over.abort();
    await following;
  });
  return { nodesOf, podsOn, bound: () => nodesOf.size };
}

async function createNodes(client: ApiClient): Promise<void> {
  const allocatable = { cpu: String(podsPerNode), memory: '32Gi', pods: '110' };
  for (let i = 0; i < nodeCount; i++) {
    const metadata = { name: `roomy-${i}` };
    const status = { capacity: allocatable, allocatable };
    await client.resource(nodes).create({ apiVersion: 'v1', kind: 'Node', metadata, spec: {}, status });
  }
}

const podOf = (name: string): Pod => ({
  apiVersion: 'v1',
  kind: 'Pod',
  metadata: { name, namespace: 'default' },
  spec: {
    containers: [{ name: 'c', image: 'none', resources: { requests: { cpu: '1' } } }],
    // The pod tolerates all taints, because no controller runs here to remove the not-ready taint of a new node.
    tolerations: [{ operator: 'Exists' }],
  },
});

t.test(
  'no pod is bound twice and no node is overcommitted while the leading scheduler is repeatedly killed or paused',
  async (t) => {
    const shape = {
      storeMembers: 1,
      apiServers: 1,
      schedulers: 2,
      controllers: 0,
      kubelets: 0,
      runtime: 'process',
    } as const;
    const cluster = await startCluster(t, { ...shape, electionTtlSeconds: 2 });
    const client = createApiClient({ ...(await loadKubeconfig(cluster.kubeconfig)), transport: 'grpc' });
    t.teardown(() => client.close());
    await createNodes(client);
    const placements = await followPods(t, client);
    const creating = client.withBatchedWrites();
    for (let round = 0; round < rounds; round++) {
      const leader = await untilLed(cluster, 'kube-scheduler');
      const before = placements.bound();
      const names = Array.from({ length: podsPerRound }, (_none, i) => `p-${round}-${i}`);
      const created = Promise.all(names.map((name) => creating.resource(pods).create(podOf(name))));
      if (before < places) await until('the round has begun', () => placements.bound() > before);
      const isHeldUp = round % 2 === 1;
      cluster.kill(leader, isHeldUp ? 'SIGSTOP' : 'SIGKILL');
      await created;
      await untilLed(cluster, 'kube-scheduler', leader);
      if (isHeldUp) cluster.kill(leader, 'SIGCONT');
      const wanted = Math.min(places, (round + 1) * podsPerRound);
      await until(`${wanted} pods have nodes`, () => placements.bound() >= wanted);
    }
    // Create a marker pod. Once the watch has delivered it, the watch has also delivered all earlier changes.
    const last = { ...podOf('last'), spec: { ...podOf('last').spec, nodeName: 'elsewhere' } };
    await client.resource(pods).create(last);
    await until('all changes were seen', () => placements.nodesOf.has('last'));
    const twice = [...placements.nodesOf].filter(([, seen]) => seen.size > 1).map(([name]) => name);
    t.strictSame(twice, [], 'no pod was bound twice');
    const roomy = [...placements.podsOn].filter(([name]) => name.startsWith('roomy-'));
    t.equal(roomy.length, nodeCount);
    t.ok(
      roomy.every(([, count]) => count === podsPerNode),
      'every node is full, and none has more than it can take',
    );
  },
);
