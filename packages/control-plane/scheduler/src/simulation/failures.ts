/** Answers "does the work survive the loss of any one node or zone?" by failing each in turn. */
import { setImmediate as nextTurn } from 'node:timers/promises';
import { type Node, controllerOf } from '@flotilla/api';
import { keyOf } from '@flotilla/api-client';
import { zoneLabel } from '../plugins/pod-topology-spread/constraint.ts';
import { type SimulatedScheduler, belongsToNode, buildReplacementPod } from './simulated-scheduler.ts';

export interface Failure {
  readonly kind: 'node' | 'zone';
  readonly name: string;
  /** How many pods get another node. */
  readonly moved: number;
  /** The pods that run nowhere afterwards, preempted ones included. The failure is survived if there are none. */
  readonly stranded: readonly { readonly pod: string; readonly why: string }[];
}

/** Leaves the table as it was. */
export async function simulateFailures(
  scheduler: SimulatedScheduler,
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
    await nextTurn(undefined, { signal });
    found.push({ kind, name, ...lose(lost, scheduler) });
  }
  return found;
}

/** A dead node stays in the cluster, so its zone still counts in topology spread constraints. It has room for no pod. */
function dead(node: Node): Node {
  const taints = ['NoSchedule', 'NoExecute'].map((effect) => ({ key: 'node.kubernetes.io/unreachable', effect }));
  return { ...node, spec: { ...node.spec, taints }, status: { ...node.status, allocatable: {} } };
}

function lose(lost: readonly Node[], scheduler: SimulatedScheduler): Pick<Failure, 'moved' | 'stranded'> {
  const { nodes } = scheduler;
  const displaced = lost.flatMap(({ metadata: { name: node } }) =>
    [...nodes.podsOn(nodes.rowOf(node) ?? -1)].map(({ pod }) => ({ pod, node })),
  );
  for (const node of lost) nodes.putNode(dead(node));
  for (const { pod } of displaced) nodes.removePod(keyOf(pod));
  const work = displaced.map(({ pod }) => pod).filter((pod) => !belongsToNode(pod));
  const { outcomes, evictions } = scheduler.settle(work.filter((pod) => controllerOf(pod)).map(buildReplacementPod));

  for (const key of outcomes.keys()) nodes.removePod(key);
  for (const node of lost) nodes.putNode(node);
  // A pod may have been evicted twice: its first place wins.
  for (const { victim, node } of evictions.toReversed()) nodes.putPod(keyOf(victim), victim, node);
  for (const { pod, node } of displaced) nodes.putPod(keyOf(pod), pod, node);

  const affected = [...new Set([...work.map(keyOf), ...outcomes.keys()])];
  const stranded = affected.flatMap((pod) => {
    const result = outcomes.get(pod);
    if (result?.outcome === 'fits') return [];
    return { pod, why: result?.outcome === 'waits' ? result.why : 'No controller replaces it.' };
  });
  return { moved: affected.length - stranded.length, stranded };
}
