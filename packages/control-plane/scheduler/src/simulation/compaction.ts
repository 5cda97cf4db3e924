/**
 * Cell compaction (Borg paper, 5.1): the fewest nodes that hold a workload. A trial shuffles nodes and pods, and bisects for the
 * shortest prefix of the nodes on which the scheduler, starting from empty nodes, leaves at most 0.2 % of the pods pending. A cell
 * that is too small is cloned. The answer is the 90th percentile of 11 trials.
 *
 * Beyond the paper: a node that is the only choice of some pod is in every trial, and that pod is placed before others can take its
 * room. A node that no pod can use is left out.
 */
import { setImmediate as nextTurn } from 'node:timers/promises';
import { type Node, type Pod, namedNodes } from '@flotilla/api';
import { keyOf } from '@flotilla/api-client';
import type { Randomness } from '@flotilla/base';
import { NodeTable } from '../nodes/node-table.ts';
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

/** A node with the pods that belong to it, which each of its clones has too. */
export interface Machine {
  readonly node: Node;
  readonly daemons: readonly Pod[];
}

export interface Packing {
  readonly pending: readonly string[];
  readonly usage: readonly NodeUsage[];
}

/** Schedules pods in order. It may give up once more than `tolerated` are pending. */
export type Packer = (machines: readonly Machine[], pods: readonly Pod[], tolerated: number) => Promise<Packing>;

export interface Trial {
  readonly nodes: number;
  /** The number of nodes, in this trial's order, whose capacity equals the sum of all requests. */
  readonly sumOfRequests: number;
}

export interface Compaction extends Trial, Packing {
  /** The nodes of the cell that some pod can use. */
  readonly usableNodes: number;
  /** Pods that fit on no node, even an empty one. They are not counted. */
  readonly unschedulable: readonly string[];
  readonly trials: readonly Trial[];
}

export interface CompactionInput extends SchedulerSetup {
  readonly nodes: readonly Node[];
  /** Without `nodeName`, except for those that must stay on their node. */
  readonly pods: readonly Pod[];
  readonly pack: Packer;
  readonly signal: AbortSignal;
}

/** `pending` and `usage` of the result are those of the trial at the 90th percentile. */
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
        await nextTurn(undefined, { signal });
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

/** Packs with the scheduler's own cycles, without preemption. */
export function createSchedulerPacker(setup: SchedulerSetup): Packer {
  return (machines, pods, tolerated) => {
    const scheduler = new SimulatedScheduler(tableWith(machines), setup);
    const pending: Pod[] = [];
    let queue = pods;
    // A pod may have to wait for the one that it has an affinity to.
    for (let before = Infinity; queue.length < before;) {
      const again: Pod[] = [];
      for (const pod of queue) {
        const result = scheduler.place(pod);
        if (result.outcome === 'fits') continue;
        ([...result.diagnosis.rejectedBy].some(dependsOnNeighbors) ? again : pending).push(pod);
        if (pending.length > tolerated) return Promise.resolve({ pending: pending.map(keyOf), usage: [] });
      }
      [before, queue] = [queue.length, again];
    }
    return Promise.resolve({ pending: [...pending, ...queue].map(keyOf), usage: computeNodeUsage(scheduler.nodes) });
  };
}

/** Sorts pods and nodes by what the filters allow in the empty cell. */
function survey(input: CompactionInput) {
  const daemons = new Map(input.nodes.map(({ metadata }) => [metadata.name, [] as Pod[]]));
  for (const pod of input.pods.filter(belongsToNode)) {
    const [node = pod.spec.nodeName ?? ''] = namedNodes(pod.spec) ?? [];
    daemons.get(node)?.push(pod);
  }
  const machines = input.nodes.map((node) => ({ node, daemons: daemons.get(node.metadata.name) ?? [] }));
  const scheduler = new SimulatedScheduler(tableWith(machines), input);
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
    // With the whole cell and a node for each pod, more clones may never help, as with one pod a zone.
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

/** The length of the shortest prefix that offers as much of each resource as the pods and its daemons request. */
function nodesForSum(cell: readonly Machine[], pods: readonly Pod[]): number {
  const lacking = new Map<string, number>();
  const add = (resource: string, amount: number) => lacking.set(resource, (lacking.get(resource) ?? 0) + amount);
  const request = (pod: Pod): void => {
    add('pods', 1);
    for (const [resource, amount] of computePodRequests(pod).requests) add(resource, amount);
  };
  pods.forEach(request);
  let count = 0;
  // Each copy of the cell holds at least one pod, unless the profile ignores a resource that no node offers.
  for (; count < cell.length * pods.length && [...lacking.values()].some((amount) => amount > 0); count++) {
    const { node, daemons } = machineAt(cell, count % cell.length);
    daemons.forEach(request);
    for (const [resource, quantity] of Object.entries(node.status?.allocatable ?? {})) {
      add(resource, -toColumnAmount(resource, quantity));
    }
  }
  return count;
}

/** Past the end of the cell come its clones: `node-1+1`, `node-1+2`. */
function machineAt(cell: readonly Machine[], index: number): Machine {
  const machine = cell[index % cell.length] as Machine;
  if (index < cell.length) return machine;
  const { metadata } = machine.node;
  const name = `${metadata.name}+${Math.floor(index / cell.length)}`;
  const labels = { ...metadata.labels, [hostnameLabel]: name };
  return { ...machine, node: { ...machine.node, metadata: { ...metadata, name, labels } } };
}

function tableWith(machines: readonly Machine[]): NodeTable {
  const table = new NodeTable();
  for (const { node, daemons } of machines) {
    table.putNode(node);
    for (const pod of daemons) table.putPod(`${keyOf(pod)}@${node.metadata.name}`, pod, node.metadata.name);
  }
  return table;
}

function shuffled<T>(items: readonly T[], randomness: Randomness): T[] {
  const drawn = items.map((item) => ({ item, rank: randomness.next() }));
  return drawn.sort((a, b) => a.rank - b.rank).map(({ item }) => item);
}
