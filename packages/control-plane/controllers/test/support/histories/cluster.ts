/**
 * Invariants for the randomized history tests: Service endpoints, PodDisruptionBudgets, garbage collection, namespace
 * deletion and the node lifecycle.
 */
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
import type { Environment } from './environment.ts';

const selector = { matchLabels: { app: 'web' } };

function createReplicaSet({ client }: Environment): Promise<unknown> {
  const spec = { replicas: 3, selector, template };
  return client.resource(replicaSets).create({ apiVersion: 'apps/v1', kind: 'ReplicaSet', metadata: at, spec });
}
const scale = (environment: Environment, dice: number): Promise<void> =>
  merge(environment, replicaSets, { spec: { replicas: dice % 6 } });

const endpointSlice: Subject = {
  name: 'a Service has an endpoint for each of its pods',
  controllers: ['endpointslice-controller', 'endpoints-controller', 'replicaset-controller'],
  nodes: 2,
  async arrange(environment) {
    await createReplicaSet(environment);
    // The port is named in the style of `kubectl create service`.
    const spec = { selector: { app: 'web' }, ports: [{ name: '80-8080', port: 80, targetPort: 8080 }] };
    await environment.client.resource(services).create({ apiVersion: 'v1', kind: 'Service', metadata: at, spec });
  },
  edits: {
    scale,
    'delete a pod': deletePod,
    select: (environment, dice) =>
      merge(environment, services, { spec: { selector: { app: dice % 3 === 0 ? 'none' : 'web' } } }),
  },
  async problems(environment) {
    const service = await environment.client.resource(services).get(at);
    const ready = (await livingPods(environment)).filter(isReady).map(({ metadata }) => metadata.name);
    const wanted = service.spec.selector?.['app'] === 'web' ? ready.sort() : [];
    const sliced = (await all(environment, endpointSlices)).flatMap((slice) => slice.endpoints);
    const listed = (await all(environment, endpoints)).flatMap(({ subsets = [] }) =>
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
  name: "a PodDisruptionBudget's status has the correct number of allowed disruptions",
  controllers: ['disruption-controller', 'replicaset-controller'],
  nodes: 2,
  async arrange(environment) {
    await createReplicaSet(environment);
    const spec = { selector, minAvailable: '50%' };
    const budget = { apiVersion: 'policy/v1', kind: 'PodDisruptionBudget', metadata: at, spec };
    await environment.client.resource(podDisruptionBudgets).create(budget);
  },
  edits: {
    scale,
    'delete a pod': deletePod,
    limit: (environment, dice) =>
      merge(environment, podDisruptionBudgets, { spec: { minAvailable: dice % 2 === 0 ? 2 : '50%' } }),
  },
  async problems(environment) {
    const { spec, status } = await environment.client.resource(podDisruptionBudgets).get(at);
    const count = (await livingPods(environment)).length;
    const needed = typeof spec.minAvailable === 'number' ? spec.minAvailable : Math.ceil(count / 2);
    const allowed = Math.max(0, count - needed);
    return differences({ ...status }, { disruptionsAllowed: allowed, currentHealthy: count, expectedPods: count });
  },
};

const mapNames = ['a', 'b', 'c', 'd', 'e'];

/** Creates a ConfigMap with the given owners, unless a ConfigMap with that name already exists. */
function createOwned(
  environment: Environment,
  name: string,
  owners: readonly ConfigMap[],
  { blocks = true } = {},
): Promise<void> {
  const ownerReferences = owners.map(({ metadata }): OwnerReference => ({
    apiVersion: 'v1',
    kind: 'ConfigMap',
    name: metadata.name,
    uid: metadata.uid ?? '',
    blockOwnerDeletion: blocks,
  }));
  return create(environment, configMaps, { metadata: { namespace: 'default', name, ownerReferences } });
}

const garbage: Subject = {
  name: 'the garbage collector deletes exactly the objects whose owners are all gone',
  controllers: ['garbage-collector-controller'],
  nodes: 0,
  async arrange(environment) {
    // The ConfigMaps `a`, `b`, `c` and `kept` are each owned by all ConfigMaps created before them. No edit deletes
    // `root`, so `kept` always has an owner.
    for (const name of ['a', 'b', 'c']) await createOwned(environment, name, await all(environment, configMaps));
    await createOwned(environment, 'root', []);
    await createOwned(environment, 'kept', await all(environment, configMaps));
  },
  edits: {
    async create(environment, dice) {
      const owners = (await all(environment, configMaps)).filter((_, i) => (dice >> i) % 2 === 0);
      await createOwned(environment, mapNames[dice % 5] ?? 'a', owners, { blocks: dice % 3 === 0 });
    },
    delete: (environment, dice) => {
      const propagationPolicy = ['Background', 'Foreground', 'Orphan'][dice % 3] ?? 'Background';
      const one = { namespace: 'default', name: mapNames[dice % 5] ?? 'a' };
      return ignoringGone(environment.client.resource(configMaps).delete(one, { propagationPolicy }));
    },
  },
  async problems(environment) {
    const present = await all(environment, configMaps);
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

async function fillNamespace(environment: Environment, dice: number): Promise<void> {
  const name = `team-${dice % 3}`;
  await create(environment, namespaces, { metadata: { name }, spec: {} });
  // Skip a terminating namespace. A real API server would reject the ConfigMap in admission, but the in-memory server
  // has no admission.
  if (isTerminating(await environment.client.resource(namespaces).get({ name }))) return;
  await create(environment, configMaps, { metadata: { namespace: name, name: `map-${dice % 7}` } });
}

const namespace: Subject = {
  name: 'deleting a Namespace deletes all of its objects, and none in other namespaces',
  controllers: ['namespace-controller'],
  nodes: 0,
  async arrange(environment) {
    for (const dice of [0, 1]) await fillNamespace(environment, dice);
  },
  edits: {
    create: (environment, dice) => ignoringGone(fillNamespace(environment, dice)),
    delete: ({ client }, dice) => ignoringGone(client.resource(namespaces).delete({ name: `team-${dice % 3}` })),
  },
  async problems(environment) {
    const present = await all(environment, namespaces);
    const filled = new Set((await all(environment, configMaps)).map(({ metadata }) => metadata.namespace));
    const actual = { dying: present.filter(isTerminating).length, filled: [...filled] };
    return differences(actual, { dying: 0, filled: namesOf(present) });
  },
};

const nodeLifecycle: Subject = {
  name: 'a node is tainted and emptied if it is not Ready, and has no taints if it is Ready',
  controllers: [
    'node-lifecycle-controller',
    'taint-eviction-controller',
    'rebalance-controller',
    'replicaset-controller',
  ],
  nodes: 3,
  // With this Lease duration, a node sends a heartbeat every 40 s and is considered unreachable after 160 s without
  // one.
  leaseDurationSeconds: 160,
  settings: () => ({ nodeMonitorGraceSeconds: 50, podEvictionSeconds: 20 }),
  restMs: 300_000,
  arrange: createReplicaSet,
  edits: {
    silence: (environment, dice) => Promise.resolve(environment.nodes?.pause(`node-${dice % 2}`)),
    recover: (environment, dice) => Promise.resolve(environment.nodes?.resume(`node-${dice % 2}`)),
    'time passes': ({ clock }, dice) => clock.advance((dice % 290) * 1000),
    scale,
  },
  async problems(environment) {
    const states = (await all(environment, nodes)).map(({ metadata, spec, status }) => {
      const ready = status?.conditions?.find(({ type }) => type === 'Ready')?.status;
      return [metadata.name, ready, (spec.taints ?? []).length] as const;
    });
    const { replicas } = (await environment.client.resource(replicaSets).get(at)).spec;
    const silent = new Set(states.filter(([, ready]) => ready !== 'True').map(([name]) => name));
    const stranded = (await all(environment, pods)).filter(({ spec }) => silent.has(spec.nodeName ?? '')).length;
    const actual = { odd: states.filter(([, ready, taints]) => (ready === 'True') !== (taints === 0)), stranded };
    return differences(
      { ...actual, pods: (await livingPods(environment)).length },
      { odd: [], stranded: 0, pods: replicas },
    );
  },
};

export const clusterSubjects: readonly Subject[] = [endpointSlice, disruption, garbage, namespace, nodeLifecycle];
