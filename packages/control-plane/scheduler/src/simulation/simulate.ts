/**
 * Simulates scheduling, like Borg's Fauxmaster: it applies a change to a cluster snapshot and reports the resulting
 * placements, preemptions and remaining capacity.
 */
import {
  type Node,
  type PersistentVolumeClaim,
  type Pod,
  isFinished,
  isTerminating,
  nodes as nodeKind,
  pods as podKind,
  resourceClaims,
  type resourceV1,
} from '@flotilla/api';
import { keyOf } from '@flotilla/api-client';
import { type ClusterSnapshot, collectNominations, buildNodeTable } from '../explain/snapshot.ts';
import { type Compaction, compact, createSchedulerPacker } from './compaction.ts';
import { type Failure, simulateFailures } from './failures.ts';
import {
  type Outcome,
  type SchedulerSetup,
  SimulatedScheduler,
  belongsToNode,
  buildReplacementPod,
} from './simulated-scheduler.ts';
import { SimulatedVolumes } from './simulated-volumes.ts';
import { createUnreplacedCheck } from './unreplaced-pods.ts';
import { type NodeUsage, computeNodeUsage } from './usage.ts';

/** A new pod in the simulation, and the PVCs that are created together with it. */
export interface ComingPod {
  readonly pod: Pod;
  readonly claims: readonly PersistentVolumeClaim[];
  /** The ResourceClaims that are generated for the pod from its templates. */
  readonly resourceClaims?: readonly resourceV1.ResourceClaim[] | undefined;
  /** The node of the existing pod that this pod replaces. The new pod is placed on that node if it fits there. */
  readonly formerNode?: string | undefined;
}

export interface Change {
  /** The PVCs that are created before the pods. */
  readonly claims: readonly PersistentVolumeClaim[];
  /** The keys of the existing pods that `pods` replace. */
  readonly replaced: readonly string[];
  readonly pods: readonly ComingPod[];
  /**
   * Creates the additional replica with the given index, starting at 0, to measure how many more would fit. Undefined
   * skips that measurement.
   */
  readonly further: ((index: number) => ComingPod) | undefined;
}

export type Analysis = 'compaction' | 'failures';

export interface SimulationInput extends SchedulerSetup {
  /**
   * The cluster snapshot that the profiles' plugins read. The simulation modifies it by adding PVCs and
   * PersistentVolumes.
   */
  readonly snapshot: ClusterSnapshot;
  readonly change: Change;
  readonly analyses: readonly Analysis[];
  /** The maximum number of additional pods to try when computing `Simulation.more`. */
  readonly most: number;
  readonly signal: AbortSignal;
}

export interface Simulation {
  /** The scheduling outcome of each pod that the simulated change adds. */
  readonly pods: readonly ({ readonly pod: string } & Outcome)[];
  /** The existing pods that the change preempts, each with the outcome of rescheduling it. */
  readonly evictions: readonly {
    readonly pod: string;
    readonly node: string;
    readonly by: string;
    readonly afterwards: Outcome;
  }[];
  /** The number of additional pods that would fit without preemption, or undefined if this was not measured. */
  readonly more: number | undefined;
  /** The resource usage of each node after the change. */
  readonly usage: readonly NodeUsage[];
  readonly compaction: Compaction | undefined;
  readonly failures: readonly Failure[] | undefined;
}

/**
 * Applies a change to a cluster snapshot, schedules the new pods, and runs the requested analyses.
 * @throws OperatingError `INVALID_OPTIONS` if a pod's `schedulerName` matches no profile
 */
export async function simulate(input: SimulationInput): Promise<Simulation> {
  const { snapshot, change, analyses, most, signal } = input;
  const volumes = new SimulatedVolumes(snapshot);
  for (const claim of [...change.claims, ...change.pods.flatMap(({ claims }) => claims)]) volumes.addClaim(claim);
  for (const claim of change.pods.flatMap((one) => one.resourceClaims ?? []))
    snapshot.caches.get(resourceClaims.plural)?.put(claim);
  // Run compaction (the search for the smallest number of nodes that fits the workload) before any pod is placed,
  // because placing a pod ties its new volumes to a node.
  const compaction = analyses.includes('compaction')
    ? await compact({ ...input, ...cellAfter(input), pack: createSchedulerPacker(input) })
    : undefined;

  const [nodes, nominations] = [buildNodeTable(snapshot), collectNominations(snapshot)];
  const ending = [...nodes.placed()].filter(({ pod }) => isTerminating(pod)).map(({ key }) => key);
  for (const key of [...ending, ...change.replaced]) {
    nodes.removePod(key);
    nominations.remove(key);
  }
  const scheduler = new SimulatedScheduler(nodes, input, nominations);
  const placed = (pod: Pod, node: string): void => volumes.placed(pod, nodes.node(nodes.rowOf(node) ?? -1));
  const added = change.pods.map(({ pod }) => pod);
  const answers = {
    ...placeAll(change.pods, scheduler, placed),
    usage: computeNodeUsage(nodes),
    compaction,
    failures: analyses.includes('failures')
      ? await simulateFailures(scheduler, createUnreplacedCheck(snapshot, added), signal)
      : undefined,
  };
  if (!change.further) return { ...answers, more: undefined };
  let more = 0;
  for (; more < most; more++) {
    const { pod, claims, resourceClaims: generated = [] } = change.further(more);
    for (const claim of claims) volumes.addClaim(claim);
    for (const claim of generated) nodes.devices.ledger.put(claim);
    const [place] = scheduler.step([pod], { preempts: false }).places;
    if (!place) break;
    placed(pod, nodes.nameOf(place.row));
  }
  return { ...answers, more };
}

/** Returns all nodes and all pods that should be running after the change, including pending pods. */
function cellAfter({ snapshot: { caches }, change }: SimulationInput) {
  const replaced = new Set(change.replaced);
  // The type casts are safe because each cache holds only objects of its own kind.
  const staying = ((caches.get(podKind.plural)?.list() ?? []) as readonly Pod[])
    .filter((pod) => !isFinished(pod) && !isTerminating(pod) && !replaced.has(keyOf(pod)))
    .map((pod) => (belongsToNode(pod) ? pod : buildReplacementPod(pod)));
  const nodes = (caches.get(nodeKind.plural)?.list() ?? []) as readonly Node[];
  return { nodes, pods: [...staying, ...change.pods.map(({ pod }) => pod)] };
}

function placeAll(
  coming: readonly ComingPod[],
  scheduler: SimulatedScheduler,
  placed: (pod: Pod, node: string) => void,
): Pick<Simulation, 'pods' | 'evictions'> {
  const { nodes } = scheduler;
  const decided = new Map<string, Outcome>();
  for (const { pod, formerNode: node = '' } of coming) {
    const gate = scheduler.gateOf(pod);
    if (gate !== undefined) {
      decided.set(keyOf(pod), { outcome: 'waits', why: gate });
      continue;
    }
    const row = nodes.rowOf(node);
    // The pods of a group must not be placed one by one.
    if (row === undefined || pod.spec.schedulingGroup || scheduler.checkFor(pod)(row)) continue;
    scheduler.put(pod, row);
    placed(pod, node);
    decided.set(keyOf(pod), { outcome: 'fits', node });
  }
  const moving = coming.map(({ pod }) => pod).filter((pod) => !decided.has(keyOf(pod)));
  const { outcomes, evictions } = scheduler.settle(moving, placed);
  const outcomeOf = (pod: Pod): Outcome => outcomes.get(keyOf(pod)) ?? decided.get(keyOf(pod)) ?? { outcome: 'gone' };
  return {
    pods: coming.map(({ pod }) => ({ pod: keyOf(pod), ...outcomeOf(pod) })),
    evictions: evictions.map(({ victim, node, preemptor }) => ({
      pod: victim.key,
      node,
      by: keyOf(preemptor),
      afterwards: outcomeOf(victim.pod),
    })),
  };
}
