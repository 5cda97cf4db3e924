/** Selects the preemption victims on a candidate node, and picks the best of several candidate nodes. */
import type { PodDisruptionBudget } from '@flotilla/api';
import { priorityOf } from '../../framework/nominations.ts';
import type { UnschedulablePod } from '../../framework/plugin.ts';
import type { PluginRejection } from '../../framework/rejection.ts';
import type { Place } from '../../nodes/node-table.ts';
import { type Unit, byImportance, notStarted, splitByBudget, startOf, unitsAmong } from './victims.ts';

export interface Candidate {
  readonly row: number;
  /** The pods to evict, which include their groups' pods on other nodes. They are sorted by descending priority and then by ascending start time. */
  readonly victims: readonly Place[];
  /** The number of victims whose eviction would violate a PodDisruptionBudget. */
  readonly violations: number;
}

interface Limits {
  readonly budgets: readonly PodDisruptionBudget[];
  readonly below: number;
}

const noVictims: PluginRejection = {
  plugin: 'DefaultPreemption',
  rejection: { reasons: ['No preemption victims found for incoming pod'], resolvable: false },
};

/**
 * Finds a minimal set of pods, with a priority lower than `below`, whose eviction lets the pending pod fit on a node.
 * It first removes all such pods from the node table. If the pending pod then fits, it adds them back one by one, most
 * important first. A pod becomes a victim only if adding it back makes the pending pod stop fitting.
 */
function candidateOn(
  row: number,
  { nodes, check }: UnschedulablePod,
  { budgets, below }: Limits,
): Candidate | PluginRejection {
  const units = unitsAmong(nodes.podsOn(row), nodes, below);
  if (units.length === 0) return noVictims;
  return nodes.tryOut(({ add, remove }) => {
    for (const unit of units) unit.forEach(remove);
    const rejection = check(row);
    if (rejection) {
      for (const unit of units) unit.forEach(add);
      return rejection;
    }
    const { violating, allowed } = splitByBudget(units, budgets);
    const mustGo = (unit: Unit): boolean => {
      unit.forEach(add);
      if (!check(row)) return false;
      unit.forEach(remove);
      return true;
    };
    const violations = violating.filter(mustGo).flat();
    const victims = [...violations, ...allowed.filter(mustGo).flat()].sort(byImportance);
    victims.forEach(add);
    return { row, victims, violations: violations.length };
  });
}

/**
 * Returns `candidateOn` for one pod. It reuses what was found for earlier pods of the same kind on unchanged nodes, except
 * on nodes with pods of a group, whose victims may depend on other nodes.
 */
export function candidateFinder(
  unschedulable: UnschedulablePod,
  limits: Limits,
): (row: number) => Candidate | PluginRejection {
  const versions = limits.budgets.map(({ metadata }) => metadata.resourceVersion);
  const question = `victims below ${limits.below} with budgets ${versions.join()}`;
  const find = (row: number) => candidateOn(row, unschedulable, limits);
  const hasGroups = (row: number): boolean =>
    [...unschedulable.nodes.podsOn(row)].some(({ pod }) => pod.spec.schedulingGroup);
  return (row) => unschedulable.remember(row, question, () => (hasGroups(row) ? undefined : find(row))) ?? find(row);
}

/**
 * The criteria for choosing among candidate nodes, in order. Each criterion breaks the ties that the previous ones
 * left, and a lower value is better.
 */
const preferences: readonly ((candidate: Candidate) => number | string)[] = [
  ({ violations }) => violations,
  ({ victims }) => highestPriority(victims),
  // Add 2^31 to each priority. Otherwise negative priorities would give a node with more victims a lower, and so
  // better, sum.
  ({ victims }) => victims.reduce((sum, { pod }) => sum + priorityOf(pod) + 2 ** 31, 0),
  ({ victims }) => victims.length,
];

const highestPriority = (victims: readonly Place[]): number => (victims[0] ? priorityOf(victims[0].pod) : -Infinity);

/** Returns the earliest start time among the candidate's highest-priority victims. */
function earliestStart({ victims }: Candidate): string {
  const highest = highestPriority(victims);
  const starts = victims.filter(({ pod }) => priorityOf(pod) === highest).map(({ pod }) => startOf(pod));
  return starts.reduce((a, b) => (b < a ? b : a), notStarted);
}

export function bestCandidate(candidates: readonly Candidate[]): Candidate | undefined {
  let left = candidates;
  for (const preference of preferences) {
    const values = left.map(preference);
    const best = values.reduce((a, b) => (b < a ? b : a), Infinity);
    left = left.filter((_candidate, i) => values[i] === best);
  }
  // Prefer the victims that have run for the shortest time, because they lose the least work.
  const latest = left.reduce((a, candidate) => (earliestStart(candidate) > a ? earliestStart(candidate) : a), '');
  return left.find((candidate) => earliestStart(candidate) === latest);
}
