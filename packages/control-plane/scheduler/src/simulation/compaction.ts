/**
 * Implements cell compaction (Borg paper, section 5.1), which finds the smallest number of nodes that can run a
 * workload. A cell is Borg's term for a cluster. Each trial shuffles the nodes and pods, and then uses binary search to
 * find the shortest prefix of the nodes on which the scheduler, starting from empty nodes, leaves at most 0.2 % of the
 * pods pending. If the cluster is too small, its nodes are cloned. The result is the 90th percentile of 11 trials.
 *
 * Differences from the paper: a node that is the only feasible node for some pod is included in every trial, and that
 * pod is scheduled first so that other pods cannot take its capacity. A node that no pod can use is excluded.
 */
import { type Node, type Pod, namedNodes, resourceSlices, type resourceV1 } from '@flotilla/api';
import { type Indexer, keyOf } from '@flotilla/api-client';
import { type Randomness, yieldToEventLoop } from '@flotilla/base';
import { buildEmptyTable, buildSnapshot } from '../explain/snapshot.ts';
import type { NodeTable } from '../nodes/node-table.ts';
import { toColumnAmount, computePodRequests } from '../nodes/pod-requests.ts';
import { hostnameLabel } from '../plugins/pod-topology-spread/constraint.ts';
import {
  type SchedulerSetup,
  SimulatedScheduler,
  belongsToNode,
  byPriority,
  dependsOnNeighbors,
} from './simulated-scheduler.ts';
import { type NodeUsage, computeNodeUsage } from './usage.ts';

const trialCount = 11;
const pendingShare = 0.002;

/** A node together with its DaemonSet and static pods. Every clone of the node runs those pods too. */
export interface Machine {
  readonly node: Node;
  readonly daemons: readonly Pod[];
}

export interface Packing {
  readonly pending: readonly string[];
  readonly usage: readonly NodeUsage[];
}

/**
 * Schedules the pods onto the machines, in order. A packer may stop early once more than `tolerated` pods are pending.
 */
export type Packer = (machines: readonly Machine[], pods: readonly Pod[], tolerated: number) => Promise<Packing>;

export interface Trial {
  readonly nodes: number;
  /**
   * A lower bound for `nodes`. It is the number of nodes whose total capacity covers the sum of all pod requests, when
   * the nodes are taken in this trial's shuffled order.
   */
  readonly sumOfRequests: number;
}

export interface Compaction extends Trial, Packing {
  /** The number of nodes in the cluster that at least one pod can use. */
  readonly usableNodes: number;
  /**
   * The keys of the pods that fit on no node, even an empty one. They are ignored in the search for the smallest number
   * of nodes.
   */
  readonly unschedulable: readonly string[];
  readonly trials: readonly Trial[];
}

export interface CompactionInput extends SchedulerSetup {
  readonly nodes: readonly Node[];
  /** The pods to schedule. Only DaemonSet and static pods, which must stay on their node, have `nodeName` set. */
  readonly pods: readonly Pod[];
  readonly pack: Packer;
  readonly signal: AbortSignal;
}

/**
 * Finds the smallest number of nodes that can run the pods. The search is repeated in several trials with shuffled
 * nodes and pods. The result's `pending` and `usage` come from the trial whose node count is at the 90th percentile.
 */
export async function compact(input: CompactionInput): Promise<Compaction> {
  const { pack, randomness, signal } = input;
  const { required, optional, pods, pinned, unschedulable } = survey(input);
  const trials: (Trial & Packing)[] = [];
  for (let i = 0; i < trialCount; i++) {
    const cell = [...required, ...shuffled(optional, randomness)];
    const queue = shuffled(pods, randomness).sort(
      (a, b) => Number(pinned.has(b)) - Number(pinned.has(a)) || byPriority(a, b),
    );
    trials.push(
      await trial({ cell, fewest: required.length }, queue, async (...args) => {
        await yieldToEventLoop();
        signal?.throwIfAborted();
        return pack(...args);
      }),
    );
  }
  const percentile90 = (key: keyof Trial) =>
    trials.toSorted((a, b) => a[key] - b[key])[Math.ceil(0.9 * trialCount) - 1];
  const { nodes = 0, pending = [], usage = [] } = percentile90('nodes') ?? {};
  return {
    nodes,
    sumOfRequests: percentile90('sumOfRequests')?.sumOfRequests ?? 0,
    usableNodes: required.length + optional.length,
    unschedulable,
    pending,
    trials: trials.map((one) => ({ nodes: one.nodes, sumOfRequests: one.sumOfRequests })),
    usage,
  };
}

/** Creates a packer that uses the real scheduling cycle, without preemption. */
export function createSchedulerPacker(setup: SchedulerSetup): Packer {
  return (machines, pods, tolerated) => {
    const scheduler = new SimulatedScheduler(tableWith(machines, setup), setup);
    const pending: Pod[] = [];
    let queue = pods;
    // Retry rejected pods until a pass makes no progress, because a pod with pod affinity may fit only after the pod
    // that it depends on is placed.
    for (let before = Infinity; queue.length < before;) {
      const again: Pod[] = [];
      for (const batch of scheduler.batches(queue)) {
        const { places, rejectedBy } = scheduler.step(batch, { preempts: false });
        const mayFitLater = places.length > 0 || [...rejectedBy].some(dependsOnNeighbors);
        for (const pod of batch) if (!scheduler.nodes.place(keyOf(pod))) (mayFitLater ? again : pending).push(pod);
        if (pending.length > tolerated) return Promise.resolve({ pending: pending.map(keyOf), usage: [] });
      }
      [before, queue] = [queue.length, again];
    }
    return Promise.resolve({ pending: [...pending, ...queue].map(keyOf), usage: computeNodeUsage(scheduler.nodes) });
  };
}

/**
 * Runs the filters on the empty cluster to classify nodes as required, optional or unused, and to find the pods that
 * fit on only one node or on none.
 */
function survey(input: CompactionInput) {
  const daemons = new Map(input.nodes.map(({ metadata }) => [metadata.name, [] as Pod[]]));
  for (const pod of input.pods.filter(belongsToNode)) {
    const [node = pod.spec.nodeName ?? ''] = namedNodes(pod.spec) ?? [];
    daemons.get(node)?.push(pod);
  }
  const machines = input.nodes.map((node) => ({ node, daemons: daemons.get(node.metadata.name) ?? [] }));
  const scheduler = new SimulatedScheduler(tableWith(machines, input), input);
  const required = new Set<Machine>();
  const pinned = new Set<Pod>();
  const unused = new Set(machines);
  const [pods, unschedulable] = [[] as Pod[], [] as string[]];
  for (const pod of input.pods.filter((one) => !belongsToNode(one))) {
    const check = scheduler.checkFor(pod);
    const allows = ({ node }: Machine): boolean => {
      const rejection = check(scheduler.nodes.rowOf(node.metadata.name) ?? -1);
      return !rejection || dependsOnNeighbors(rejection.plugin);
    };
    const first = machines.find(allows);
    if (!first) {
      unschedulable.push(keyOf(pod));
      continue;
    }
    pods.push(pod);
    if (!machines.some((other) => other !== first && allows(other))) {
      required.add(first);
      pinned.add(pod);
    }
    for (const machine of unused) if (allows(machine)) unused.delete(machine);
  }
  const optional = machines.filter((machine) => !required.has(machine) && !unused.has(machine));
  return { required: [...required], optional, pods, pinned, unschedulable };
}

async function trial(
  { cell, fewest }: { readonly cell: readonly Machine[]; readonly fewest: number },
  pods: readonly Pod[],
  pack: Packer,
): Promise<Trial & Packing> {
  const first = (length: number): Machine[] => Array.from({ length }, (_, i) => machineAt(cell, i));
  const sumOfRequests = nodesForSum(cell, pods);
  let tolerated = Math.floor(pods.length * pendingShare);
  const neverEnough = Math.max(0, fewest - 1);
  let [tooFew, enough] = [neverEnough, Math.max(fewest, sumOfRequests)];
  let best = await pack(first(enough), pods, tolerated);
  for (let pendingBefore = Infinity; best.pending.length > tolerated;) {
    // This loop doubles the number of nodes, and adds copies of the cluster's nodes when it runs out. Once it uses the
    // whole cluster and at least one node per pod, more copies may never help (for example, if only one pod is allowed
    // per zone). From then on, stop doubling when the number of pending pods stops falling.
    const isAmple = enough >= Math.max(cell.length, pods.length);
    [tooFew, enough] = [enough, enough * 2];
    best = await pack(first(enough), pods, isAmple ? Infinity : tolerated);
    if (!isAmple) continue;
    if (best.pending.length >= pendingBefore) [tooFew, tolerated] = [neverEnough, best.pending.length];
    pendingBefore = best.pending.length;
  }
  while (enough - tooFew > 1) {
    const middle = Math.floor((tooFew + enough) / 2);
    const packing = await pack(first(middle), pods, tolerated);
    if (packing.pending.length > tolerated) tooFew = middle;
    else [enough, best] = [middle, packing];
  }
  return { nodes: enough, sumOfRequests, ...best };
}

/**
 * Returns how many nodes are needed for their total allocatable resources to cover the requests of `pods` and of the
 * nodes' own daemon pods. `cell` lists the cluster's machines. Nodes are taken from it in order, starting over if it
 * runs out.
 */
function nodesForSum(cell: readonly Machine[], pods: readonly Pod[]): number {
  const lacking = new Map<string, number>();
  const add = (resource: string, amount: number) => lacking.set(resource, (lacking.get(resource) ?? 0) + amount);
  const request = (pod: Pod): void => {
    add('pods', 1);
    for (const [resource, amount] of computePodRequests(pod).requests) add(resource, amount);
  };
  pods.forEach(request);
  // A resource that no node offers comes from devices, or the profile ignores it.
  for (const resource of lacking.keys())
    if (!cell.some(({ node }) => node.status?.allocatable?.[resource])) lacking.delete(resource);
  let count = 0;
  // Limit the loop to one copy of the cluster per pod, since each copy fits at least one pod.
  for (; count < cell.length * pods.length && [...lacking.values()].some((amount) => amount > 0); count++) {
    const { node, daemons } = machineAt(cell, count % cell.length);
    daemons.forEach(request);
    for (const [resource, quantity] of Object.entries(node.status?.allocatable ?? {})) {
      add(resource, -toColumnAmount(resource, quantity));
    }
  }
  return count;
}

/**
 * Returns the machine at `index` in `cell`, the list of the cluster's machines. An index past the end wraps around and
 * returns a renamed copy, such as `node-1+1` or `node-1+2`.
 */
function machineAt(cell: readonly Machine[], index: number): Machine {
  const machine = cell[index % cell.length] as Machine;
  if (index < cell.length) return machine;
  const { metadata } = machine.node;
  const name = `${metadata.name}+${Math.floor(index / cell.length)}`;
  const labels = { ...metadata.labels, [hostnameLabel]: name };
  return { ...machine, node: { ...machine.node, metadata: { ...metadata, name, labels } } };
}

function tableWith(machines: readonly Machine[], { snapshot = buildSnapshot([]) }: SchedulerSetup): NodeTable {
  const table = buildEmptyTable(snapshot);
  const slices = snapshot.caches.get(resourceSlices.plural) as Indexer<resourceV1.ResourceSlice>;
  slices.addIndexers({ node: ({ spec }) => [spec.nodeName ?? ''] });
  for (const slice of slices.byIndex('node', '')) table.devices.inventory.putSlice(slice);
  for (const { node, daemons } of machines) {
    table.putNode(node);
    // A copy of a node has copies of its devices.
    const { name: nodeName } = node.metadata;
    const [original = '', copy] = nodeName.split('+');
    for (const { spec, ...slice } of slices.byIndex('node', original)) {
      const pool = copy === undefined ? spec.pool : { ...spec.pool, name: `${spec.pool.name}+${copy}` };
      table.devices.inventory.putSlice({ ...slice, spec: { ...spec, nodeName, pool } });
    }
    for (const pod of daemons) table.putPod(`${keyOf(pod)}@${node.metadata.name}`, pod, node.metadata.name);
  }
  return table;
}

function shuffled<T>(items: readonly T[], randomness: Randomness): T[] {
  const drawn = items.map((item) => ({ item, rank: randomness.next() }));
  return drawn.sort((a, b) => a.rank - b.rank).map(({ item }) => item);
}
