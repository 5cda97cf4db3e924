/**
 * Simulates many nodes in one process. The nodes register themselves and renew their Leases. A pod that is bound to one
 * of them is reported as running if it fits, but no container, port or program exists. All nodes share one watch of
 * pods and one of Nodes. If only one node is simulated and none is adopted, it watches only its own objects, so a
 * kubelet's credential is sufficient.
 */
import { type Node, type Pod, type PodStatus, findCondition, isReady, nodes, pods as podKind } from '@flotilla/api';
import {
  type ApiClient,
  type Informer,
  type Requeue,
  type ResourceType,
  type WorkQueue,
  createInformer,
  createWorkQueue,
  isConflict,
  isNotFound,
  keyOf,
  runWorkers,
  unlessAlreadyExists,
  withoutManagedFields,
} from '@flotilla/api-client';
import {
  type Clock,
  type Logger,
  type Randomness,
  type Running,
  createTaskGroup,
  silentLogger,
  systemClock,
  systemRandomness,
} from '@flotilla/base';
import { Admissions } from './admissions.ts';
import { toCachedPod } from './cached-pods.ts';
import { type SliceTemplate, publishDevices } from './devices.ts';
import { createLeaseKeeper, spreadFirstRenewals } from './heartbeats.ts';
import {
  type Machine,
  deadConditions,
  isAdoptable,
  isDead,
  simulatedHostIp,
  nodeConditions,
  nodeObject,
} from './node.ts';
import { defaults } from './options.ts';
import { type Stage, statusAfter } from './pod-stages.ts';
import { createTimetable } from './timetable.ts';

interface SimulatedNodesOptions {
  /** The client for the API server. The caller owns it and must close it. */
  readonly client: ApiClient;
  readonly count: number;
  readonly namePrefix?: string;
  /** The number in the first node's name. Default: 0. */
  readonly firstOrdinal?: number;
  /** Also simulates the Nodes that others create with kwok's annotation. Default: false. */
  readonly adopts?: boolean;
  readonly zones?: readonly string[];
  /** The number of nodes of a zone that share a value of the label `rack`. Default: no such label. */
  readonly nodesPerRack?: number | undefined;
  /** The ResourceSlices of which each node publishes a copy. */
  readonly devices?: readonly SliceTemplate[];
  readonly leaseDurationSeconds?: number;
  readonly cpu?: string;
  readonly memory?: string;
  readonly maxPods?: number;
  readonly clock?: Clock;
  readonly randomness?: Randomness;
  readonly logger?: Logger;
}

export interface SimulatedNodes extends Running {
  readonly names: readonly string[];
  /** Resolves when all nodes are registered. */
  readonly ready: Promise<void>;
  /** Pauses a node: it sends no heartbeats, and its pods are not updated. */
  pause(name: string): void;
  resume(name: string): void;
}

/** Maximum number of concurrent writes for each kind of object: Nodes, Leases and pods. */
const workers = 64;

/**
 * The Pod resource without its `model`. With a model, the client would scan each received pod for list fields that are
 * null. The simulation reads none of those lists.
 */
const pods: ResourceType<Pod> = { ...podKind, model: undefined };

export function startSimulatedNodes(options: SimulatedNodesOptions): SimulatedNodes {
  const { client, clock = systemClock, randomness = systemRandomness, logger = silentLogger } = options;
  const { leaseDurationSeconds = defaults.leaseDurationSeconds } = options;
  const machines = new Map(machinesOf(options).map((machine) => [machine.name, machine]));
  const names = [...machines.keys()];
  const paused = new Set<string>();
  const group = createTaskGroup();
  const common = { clock, randomness, logger, transform: withoutManagedFields };
  const selectors =
    names.length === 1 && !options.adopts
      ? { nodes: `metadata.name=${names[0]}`, pods: `spec.nodeName=${names[0]}` }
      : { nodes: '', pods: 'spec.nodeName!=' };
  const nodeCache = createInformer<Node>(client, nodes, { ...common, fieldSelector: selectors.nodes });
  const podCache = createInformer<Pod>(client, pods, {
    ...common,
    fieldSelector: selectors.pods,
    transform: toCachedPod,
  });
  const leaseKeeper = createLeaseKeeper(client, { clock, leaseDurationSeconds });
  const timetable = createTimetable(clock, randomness);
  const admissions = new Admissions();
  const queueOf = (): WorkQueue => createWorkQueue({ clock, randomness, backoff: { initialMs: 100, maxMs: 10_000 } });
  const [nodeQueue, leaseQueue, podQueue] = [queueOf(), queueOf(), queueOf()];
  const lives = (name = ''): boolean => machines.has(name) && !paused.has(name) && !isDead(nodeCache.get(name));

  const publish = devicePublisher(client, options.devices ?? [], Math.floor(clock.wallMs() / 1000));
  const keepNode = async (name: string, signal: AbortSignal): Promise<void> => {
    const machine = machines.get(name);
    if (!machine || paused.has(name)) return;
    await registerNode({ client, clock }, machine, nodeCache.get(name), signal);
    await publish(nodeCache.get(name), signal);
  };

  const advance = podAdvancer({ client, clock, machines, lives, nodeCache, podCache, timetable, admissions });

  const planned = (pod: Pod): void => {
    const next = lives(pod.spec.nodeName) ? timetable.nextOf(pod) : undefined;
    if (next) podQueue.addAfter(keyOf(pod), next.inMs);
  };
  podCache.onChange({
    added: (pod) => admissions.seen(pod),
    updated: (_, pod) => admissions.seen(pod),
    deleted: (pod) => admissions.release(pod),
  });
  podCache.onChange({ added: planned, updated: (_, pod) => planned(pod), deleted: timetable.forget });
  const resume = (name: string): void => {
    paused.delete(name);
    nodeQueue.add(name);
    leaseQueue.add(name);
    for (const pod of podCache.list()) if (pod.spec.nodeName === name) planned(pod);
  };
  if (options.adopts) adoptNodes(nodeCache, machines, { ...options, onAdopted: resume });
  nodeCache.onChange({
    added: (node) => options.devices?.length && nodeQueue.add(keyOf(node)),
    updated: (old, node) => (isDead(old) && !isDead(node) ? resume(node.metadata.name) : nodeQueue.add(keyOf(node))),
    deleted: ({ metadata }) => {
      leaseKeeper.forget(metadata.name);
      nodeQueue.add(metadata.name);
    },
  });
  nodeCache.start(group);
  podCache.start(group);
  group.run('simulated nodes', async (signal) => {
    await nodeCache.waitForSync(signal);
    for (const name of names) nodeQueue.add(name);
    spreadFirstRenewals(leaseQueue, names, (leaseDurationSeconds * 1000) / 4);
    await Promise.all([
      runWorkers(nodeQueue, { workers, reconcile: keepNode, signal, logger }),
      runWorkers(podQueue, { workers, reconcile: advance, signal, logger }),
      runWorkers(leaseQueue, {
        workers,
        signal,
        logger,
        async reconcile(name, callSignal) {
          const node = nodeCache.get(name);
          if (!lives(name)) return undefined;
          if (!node) return { requeueAfterMs: 1000 };
          return { requeueAfterMs: await leaseKeeper.renew(node, callSignal) };
        },
      }),
    ]);
  });

  return {
    names,
    ready: untilRegistered(nodeCache, names),
    stopped: group.stopped,
    pause: (name: string) => void paused.add(name),
    resume,
    async close() {
      for (const queue of [nodeQueue, leaseQueue, podQueue]) queue.close();
      await group.close();
    },
  };
}

/** Returns a function that publishes a node's devices, once for each incarnation of its Node. */
function devicePublisher(client: ApiClient, templates: readonly SliceTemplate[], generation: number) {
  const published = new Map<string, string | undefined>();
  return async (node: Node | undefined, signal: AbortSignal): Promise<void> => {
    if (!node || templates.length === 0 || published.get(keyOf(node)) === node.metadata.uid) return;
    await publishDevices(client, node, { templates, generation, signal });
    published.set(keyOf(node), node.metadata.uid);
  };
}

function untilRegistered(nodeCache: Informer<Node>, names: readonly string[]): Promise<void> {
  const unseen = new Set(names);
  return new Promise((resolve) => {
    nodeCache.onChange({
      added({ metadata }) {
        unseen.delete(metadata.name);
        if (unseen.size === 0) resolve();
      },
    });
  });
}

/** Keeps each adoptable Node in `machines`, until it is deleted or loses its annotation. */
function adoptNodes(
  nodeCache: Informer<Node>,
  machines: Map<string, Machine>,
  options: SimulatedNodesOptions & { readonly onAdopted: (name: string) => void },
): void {
  let nextOrdinal = (options.firstOrdinal ?? 0) + options.count;
  const release = ({ metadata: { name } }: Node): void => {
    if (machines.get(name)?.isAdopted) machines.delete(name);
  };
  const consider = (node: Node): void => {
    const { name } = node.metadata;
    if (!isAdoptable(node)) return release(node);
    if (machines.has(name)) return;
    for (const machine of machinesOf({ ...options, count: 1, firstOrdinal: nextOrdinal++ }))
      machines.set(name, { ...machine, name, isAdopted: true });
    options.onAdopted(name);
  };
  nodeCache.onChange({ added: consider, updated: (_, node) => consider(node), deleted: release });
}

/**
 * Creates the Node of a simulated machine, or restores its Ready status. A dead node reports `Unknown` itself, so that a
 * test need not wait for the node controller's grace period.
 * @param node the cached Node, or undefined if it does not exist
 */
async function registerNode(
  { client, clock }: Pick<Simulation, 'client' | 'clock'>,
  machine: Machine,
  node: Node | undefined,
  signal: AbortSignal,
): Promise<void> {
  if (!node) {
    await unlessAlreadyExists(client.resource(nodes).create(nodeObject(machine, clock.wallMs()), { signal }));
    return;
  }
  if (isDead(node)) {
    if (findCondition(node, 'Ready')?.status === 'Unknown') return;
    const status = { ...node.status, conditions: deadConditions(clock.wallMs()) };
    await client.resource(nodes).updateStatus({ ...node, status }, { signal });
    return;
  }
  // The status is rewritten if the Node is not Ready, because another writer, such as a controller that missed
  // heartbeats, may have changed it.
  if (isReady(node)) return;
  const { status: simulated } = nodeObject(machine, clock.wallMs());
  const {
    capacity = simulated?.capacity,
    allocatable = capacity,
    addresses = simulated?.addresses,
  } = node.status ?? {};
  const status = machine.isAdopted
    ? { capacity, allocatable, addresses, declaredFeatures: simulated?.declaredFeatures }
    : simulated;
  const conditions = nodeConditions(node.status?.conditions ?? [], clock.wallMs());
  await client.resource(nodes).updateStatus({ ...node, status: { ...node.status, ...status, conditions } }, { signal });
}

interface Simulation {
  readonly client: ApiClient;
  readonly clock: Clock;
  readonly machines: ReadonlyMap<string, Machine>;
  /** Returns true if the named node belongs to this simulation and is not paused. */
  readonly lives: (name: string) => boolean;
  readonly nodeCache: Informer<Node>;
  readonly podCache: Informer<Pod>;
  readonly timetable: ReturnType<typeof createTimetable>;
  readonly admissions: Admissions;
}

/** Returns a reconcile function that moves a pod to its next lifecycle stage once that stage is due. */
function podAdvancer({ client, clock, machines, lives, nodeCache, podCache, timetable, admissions }: Simulation) {
  let addresses = 0;

  const statusOn = (machine: Machine, pod: Pod, stage: Exclude<Stage, 'delete'>): PodStatus => {
    const nowMs = clock.wallMs();
    const rejection =
      stage !== 'complete' &&
      stage !== 'failed' &&
      admissions.admit(pod, nodeCache.get(machine.name) ?? nodeObject(machine, nowMs));
    if (rejection) return { ...pod.status, phase: 'Failed', ...rejection };
    const podIP = `10.${64 + ((addresses >> 16) & 63)}.${(addresses >> 8) & 255}.${addresses++ & 255}`;
    return statusAfter(pod, stage, { hostIP: simulatedHostIp(machine.ordinal), podIP, nowMs });
  };

  return async (key: string, signal: AbortSignal): Promise<Requeue | void> => {
    const pod = podCache.get(key);
    const machine = machines.get(pod?.spec.nodeName ?? '');
    if (!pod || !machine || !lives(machine.name)) return;
    const next = timetable.nextOf(pod);
    if (!next) return;
    const { stage, inMs } = next;
    if (inMs > 0) return { requeueAfterMs: inMs };
    try {
      if (stage === 'delete') {
        const { name, namespace, uid = '' } = pod.metadata;
        const deleteOptions = { gracePeriodSeconds: 0, preconditions: { uid } };
        await client.resource(pods).delete({ name, namespace }, deleteOptions, { signal });
        return;
      }
      const status = statusOn(machine, pod, stage);
      await client.resource(pods).updateStatus({ ...pod, status }, { signal });
    } catch (error) {
      // A conflict or a missing pod is ignored, because the watch event for that change will queue the pod again.
      if (!isConflict(error) && !isNotFound(error)) throw error;
    }
  };
}

function machinesOf({
  count,
  namePrefix = defaults.namePrefix,
  firstOrdinal = 0,
  zones = [],
  nodesPerRack,
  ...options
}: SimulatedNodesOptions): Machine[] {
  const { cpu = defaults.cpu, memory = defaults.memory, maxPods = defaults.pods } = options;
  const zoneCount = Math.max(1, zones.length);
  const rackOf = (ordinal: number, size: number): number =>
    Math.floor(ordinal / zoneCount / size) * zoneCount + (ordinal % zoneCount);
  return Array.from({ length: count }, (_, index) => firstOrdinal + index).map((ordinal) => ({
    name: `${namePrefix}${ordinal}`,
    ordinal,
    zone: zones[ordinal % zoneCount],
    rack: nodesPerRack === undefined ? undefined : `rack-${rackOf(ordinal, nodesPerRack)}`,
    cpu,
    memory,
    pods: maxPods,
  }));
}
