/**
 * Ranks pods for deletion during a scale-down. The criteria, in order of precedence, prefer pods that: have no node,
 * are pending, are not ready, have a lower deletion cost, share their node with more replicas, have been ready for a
 * shorter time, have more restarts, and are newer.
 */
import { type Pod, isReady } from '@flotilla/api';
import { readySinceMs } from '../pod/state.ts';

const deletionCostAnnotation = 'controller.kubernetes.io/pod-deletion-cost';
const phaseRanks: Readonly<Record<string, number>> = { Pending: 0, Unknown: 1, Running: 2 };

type Measure = (pod: Pod) => number;

/** Returns the `count` pods that should be deleted first. */
export function leastWanted(pods: readonly Pod[], count: number): readonly Pod[] {
  if (count <= 0) return [];
  const siblings = new Map<string, number>();
  const nodeOf = ({ spec }: Pod): string => spec.nodeName ?? '';
  for (const pod of pods) siblings.set(nodeOf(pod), (siblings.get(nodeOf(pod)) ?? 0) + 1);

  /** The ranking criteria, in order of precedence. The pod with the smaller value is deleted first. */
  const measures: readonly Measure[] = [
    (pod) => (nodeOf(pod) === '' ? 0 : 1),
    ({ status }) => phaseRanks[status?.phase ?? ''] ?? 0,
    (pod) => (isReady(pod) ? 1 : 0),
    deletionCost,
    (pod) => -(siblings.get(nodeOf(pod)) ?? 0),
    (pod) => -(readySinceMs(pod) ?? 0),
    (pod) => -restarts(pod),
    ({ metadata }) => -Date.parse(metadata.creationTimestamp ?? ''),
  ];
  return [...pods].sort((a, b) => compare(measures, a, b)).slice(0, count);
}

/**
 * Compares two pods by the first measure on which they differ. Ties are broken by name, so that the order is
 * deterministic.
 */
function compare(measures: readonly Measure[], a: Pod, b: Pod): number {
  for (const measure of measures) {
    const difference = measure(a) - measure(b);
    if (difference !== 0 && !Number.isNaN(difference)) return difference;
  }
  return a.metadata.name < b.metadata.name ? -1 : 1;
}

function deletionCost({ metadata }: Pod): number {
  const cost = Number(metadata.annotations?.[deletionCostAnnotation] ?? 0);
  return Number.isSafeInteger(cost) ? cost : 0;
}

function restarts({ status }: Pod): number {
  return Math.max(0, ...(status?.containerStatuses ?? []).map(({ restartCount }) => restartCount));
}
