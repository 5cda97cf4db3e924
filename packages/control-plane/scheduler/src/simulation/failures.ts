/**
 * Checks whether the workload survives the loss of any single node or zone, by simulating the failure of each node and
 * zone in turn.
 */
import type { Node } from '@flotilla/api';
import { keyOf } from '@flotilla/api-client';
import { yieldToEventLoop } from '@flotilla/base';
import { zoneLabel } from '../plugins/pod-topology-spread/constraint.ts';
import { type SimulatedScheduler, belongsToNode, buildReplacementPod } from './simulated-scheduler.ts';
import type { ExplainUnreplaced } from './unreplaced-pods.ts';

export interface Failure {
  readonly kind: 'node' | 'zone';
  readonly name: string;
  /** The number of pods that are rescheduled to another node. */
  readonly moved: number;
  /**
   * The pods that are left without a node after the failure, including preempted pods. The workload survives the
   * failure if this list is empty.
   */
  readonly stranded: readonly { readonly pod: string; readonly why: string }[];
}

/** Simulates the failure of each zone and each node in turn. The node table is restored after each failure. */
export async function simulateFailures(
  scheduler: SimulatedScheduler,
  explainUnreplaced: ExplainUnreplaced,
  signal: AbortSignal,
): Promise<readonly Failure[]> {
  const all = [...scheduler.nodes.rows()].map((row) => scheduler.nodes.node(row));
  const zoneOf = ({ metadata }: Node): string | undefined => metadata.labels?.[zoneLabel];
  const zones = [...new Set(all.flatMap((node) => zoneOf(node) ?? []))].sort();
  const domains = [
    ...zones.map((name) => ({ kind: 'zone' as const, name, lost: all.filter((node) => zoneOf(node) === name) })),
    ...all.map((node) => ({ kind: 'node' as const, name: node.metadata.name, lost: [node] })),
  ];
  const found: Failure[] = [];
  for (const { kind, name, lost } of domains) {
    await yieldToEventLoop();
    signal?.throwIfAborted();
    found.push({ kind, name, ...lose(lost, scheduler, explainUnreplaced) });
  }
  return found;
}

/**
 * Returns a copy of the node as it would look after failing: tainted as unreachable and with no allocatable resources.
 * The node is not removed, so its zone still counts in topology spread constraints.
 */
function dead(node: Node): Node {
  const taints = ['NoSchedule', 'NoExecute'].map((effect) => ({ key: 'node.kubernetes.io/unreachable', effect }));
  return { ...node, spec: { ...node.spec, taints }, status: { ...node.status, allocatable: {} } };
}

function lose(
  lost: readonly Node[],
  scheduler: SimulatedScheduler,
  explainUnreplaced: ExplainUnreplaced,
): Pick<Failure, 'moved' | 'stranded'> {
  const { nodes } = scheduler;
  const displaced = lost.flatMap(({ metadata }) => [...nodes.podsOn(nodes.rowOf(metadata.name) ?? -1)]);
  for (const node of lost) nodes.putNode(dead(node));
  for (const place of displaced) nodes.remove(place);
  const work = displaced.map(({ pod }) => pod).filter((pod) => !belongsToNode(pod));
  const reasons = new Map(work.map((pod) => [keyOf(pod), explainUnreplaced(pod)]));
  const replaced = work.filter((pod) => reasons.get(keyOf(pod)) === undefined);
  const { outcomes, evictions } = scheduler.settle(replaced.map(buildReplacementPod));

  for (const key of outcomes.keys()) nodes.removePod(key);
  for (const node of lost) nodes.putNode(node);
  // Restore the victims in reverse order, so that a pod that was evicted twice ends up on its original node.
  for (const place of [...evictions.map(({ victim }) => victim).toReversed(), ...displaced]) {
    nodes.removePod(place.key);
    nodes.add(place);
  }

  const affected = [...new Set([...work.map(keyOf), ...outcomes.keys()])];
  const stranded = affected.flatMap((pod) => {
    const result = outcomes.get(pod);
    if (result?.outcome === 'fits') return [];
    return { pod, why: result?.outcome === 'waits' ? result.why : (reasons.get(pod) ?? 'No controller replaces it.') };
  });
  return { moved: affected.length - stranded.length, stranded };
}
