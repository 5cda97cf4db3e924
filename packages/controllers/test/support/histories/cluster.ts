/** The invariants of the controllers that look after nodes, services, namespaces and what has no owner. */
import {
  type ConfigMap,
  type OwnerReference,
  configMaps,
  endpointSlices,
  endpoints,
  isTerminating,
  namespaces,
  nodes,
  podDisruptionBudgets,
  pods,
  replicaSets,
  services,
} from '@flotilla/api';
import {
  all,
  at,
  create,
  deletePod,
  differences,
  ignoringGone,
  isReady,
  livingPods,
  merge,
  namesOf,
  template,
} from './edits.ts';
import type { Subject } from './history.ts';
import type { World } from './environment.ts';

const selector = { matchLabels: { app: 'web' } };

function createReplicaSet({ client }: World): Promise<unknown> {
  const spec = { replicas: 3, selector, template };
  return client.resource(replicaSets).create({ apiVersion: 'apps/v1', kind: 'ReplicaSet', metadata: at, spec });
}
const scale = (world: World, dice: number): Promise<void> =>
  merge(world, replicaSets, { spec: { replicas: dice % 6 } });

const endpointSlice: Subject = {
  name: 'a Service has an endpoint for each of its pods',
  controllers: ['endpointslice-controller', 'endpoints-controller', 'replicaset-controller'],
  nodes: 2,
  async arrange(world) {
    await createReplicaSet(world);
    // As `kubectl create service` names a port.
    const spec = { selector: { app: 'web' }, ports: [{ name: '80-8080', port: 80, targetPort: 8080 }] };
    await world.client.resource(services).create({ apiVersion: 'v1', kind: 'Service', metadata: at, spec });
  },
  edits: {
    scale,
    'delete a pod': deletePod,
    select: (world, dice) => merge(world, services, { spec: { selector: { app: dice % 3 === 0 ? 'none' : 'web' } } }),
  },
  async problems(world) {
    const service = await world.client.resource(services).get(at);
    const ready = (await livingPods(world)).filter(isReady).map(({ metadata }) => metadata.name);
    const wanted = service.spec.selector?.['app'] === 'web' ? ready.sort() : [];
    const sliced = (await all(world, endpointSlices)).flatMap((slice) => slice.endpoints);
    const listed = (await all(world, endpoints)).flatMap(({ subsets = [] }) =>
      subsets.flatMap((one) => one.addresses ?? []),
    );
    const actual = {
      slices: sliced.map(({ targetRef }) => targetRef?.name ?? '').sort(),
      endpoints: listed.map(({ targetRef }) => targetRef?.name ?? '').sort(),
    };
    return differences(actual, { slices: wanted, endpoints: wanted });
  },
};

const disruption: Subject = {
  name: 'a PodDisruptionBudget tells how many pods may go',
  controllers: ['disruption-controller', 'replicaset-controller'],
  nodes: 2,
  async arrange(world) {
    await createReplicaSet(world);
    const spec = { selector, minAvailable: '50%' };
    const budget = { apiVersion: 'policy/v1', kind: 'PodDisruptionBudget', metadata: at, spec };
    await world.client.resource(podDisruptionBudgets).create(budget);
  },
  edits: {
    scale,
    'delete a pod': deletePod,
    limit: (world, dice) => merge(world, podDisruptionBudgets, { spec: { minAvailable: dice % 2 === 0 ? 2 : '50%' } }),
  },
  async problems(world) {
    const { spec, status } = await world.client.resource(podDisruptionBudgets).get(at);
    const count = (await livingPods(world)).length;
    const needed = typeof spec.minAvailable === 'number' ? spec.minAvailable : Math.ceil(count / 2);
    const allowed = Math.max(0, count - needed);
    return differences({ ...status }, { disruptionsAllowed: allowed, currentHealthy: count, expectedPods: count });
  },
};

const mapNames = ['a', 'b', 'c', 'd', 'e'];

/** Creates a map, unless there is one of that name. */
function createOwned(world: World, name: string, owners: readonly ConfigMap[], { blocks = true } = {}): Promise<void> {
  const ownerReferences = owners.map(({ metadata }): OwnerReference => ({
    apiVersion: 'v1',
    kind: 'ConfigMap',
    name: metadata.name,
    uid: metadata.uid ?? '',
    blockOwnerDeletion: blocks,
  }));
  return create(world, configMaps, { metadata: { namespace: 'default', name, ownerReferences } });
}

const garbage: Subject = {
  name: 'what has no owner left goes, and nothing else',
  controllers: ['garbage-collector-controller'],
  nodes: 0,
  async arrange(world) {
    // Each of the first maps is owned by all before it. No edit deletes `root`, so `kept` always has an owner.
    for (const name of ['a', 'b', 'c']) await createOwned(world, name, await all(world, configMaps));
    await createOwned(world, 'root', []);
    await createOwned(world, 'kept', await all(world, configMaps));
  },
  edits: {
    async create(world, dice) {
      const owners = (await all(world, configMaps)).filter((_, i) => (dice >> i) % 2 === 0);
      await createOwned(world, mapNames[dice % 5] ?? 'a', owners, { blocks: dice % 3 === 0 });
    },
    delete: (world, dice) => {
      const propagationPolicy = ['Background', 'Foreground', 'Orphan'][dice % 3] ?? 'Background';
      const one = { namespace: 'default', name: mapNames[dice % 5] ?? 'a' };
      return ignoringGone(world.client.resource(configMaps).delete(one, { propagationPolicy }));
    },
  },
  async problems(world) {
    const present = await all(world, configMaps);
    const uids = new Set(present.map(({ metadata }) => metadata.uid));
    const ownerless = present.filter(({ metadata: { ownerReferences = [] } }) => {
      return ownerReferences.length > 0 && !ownerReferences.some(({ uid }) => uids.has(uid));
    });
    const dying = present.filter(({ metadata }) => metadata.deletionTimestamp !== undefined);
    const last = namesOf(present).slice(-2);
    return differences(
      { ownerless: ownerless.length, dying: dying.length, last },
      { ownerless: 0, dying: 0, last: ['kept', 'root'] },
    );
  },
};

async function fillNamespace(world: World, dice: number): Promise<void> {
  const name = `team-${dice % 3}`;
  await create(world, namespaces, { metadata: { name }, spec: {} });
  // The server in memory has no admission, which would refuse this.
  if (isTerminating(await world.client.resource(namespaces).get({ name }))) return;
  await create(world, configMaps, { metadata: { namespace: name, name: `map-${dice % 7}` } });
}

const namespace: Subject = {
  name: 'a Namespace that is deleted takes all with it, and nothing else',
  controllers: ['namespace-controller'],
  nodes: 0,
  async arrange(world) {
    for (const dice of [0, 1]) await fillNamespace(world, dice);
  },
  edits: {
    create: (world, dice) => ignoringGone(fillNamespace(world, dice)),
    delete: ({ client }, dice) => ignoringGone(client.resource(namespaces).delete({ name: `team-${dice % 3}` })),
  },
  async problems(world) {
    const present = await all(world, namespaces);
    const filled = new Set((await all(world, configMaps)).map(({ metadata }) => metadata.namespace));
    const actual = { dying: present.filter(isTerminating).length, filled: [...filled] };
    return differences(actual, { dying: 0, filled: namesOf(present) });
  },
};

const nodeLifecycle: Subject = {
  name: 'a node that is silent is tainted, and one that is heard of is not',
  controllers: ['node-lifecycle-controller', 'taint-eviction-controller', 'replicaset-controller'],
  nodes: 3,
  // A heartbeat comes every 40 s, and a node is silent after 50.
  leaseDurationSeconds: 160,
  settings: () => ({ nodeMonitorGraceSeconds: 50, podEvictionSeconds: 20 }),
  restMs: 240_000,
  arrange: createReplicaSet,
  edits: {
    silence: (world, dice) => Promise.resolve(world.nodes?.pause(`node-${dice % 2}`)),
    recover: (world, dice) => Promise.resolve(world.nodes?.resume(`node-${dice % 2}`)),
    'time passes': ({ clock }, dice) => clock.advance((dice % 90) * 1000),
    scale,
  },
  async problems(world) {
    const states = (await all(world, nodes)).map(({ metadata, spec, status }) => {
      const ready = status?.conditions?.find(({ type }) => type === 'Ready')?.status;
      return [metadata.name, ready, (spec.taints ?? []).length] as const;
    });
    const { replicas } = (await world.client.resource(replicaSets).get(at)).spec;
    const silent = new Set(states.filter(([, ready]) => ready !== 'True').map(([name]) => name));
    const stranded = (await all(world, pods)).filter(({ spec }) => silent.has(spec.nodeName ?? '')).length;
    const actual = { odd: states.filter(([, ready, taints]) => (ready === 'True') !== (taints === 0)), stranded };
    return differences({ ...actual, pods: (await livingPods(world)).length }, { odd: [], stranded: 0, pods: replicas });
  },
};

export const clusterSubjects: readonly Subject[] = [endpointSlice, disruption, garbage, namespace, nodeLifecycle];
