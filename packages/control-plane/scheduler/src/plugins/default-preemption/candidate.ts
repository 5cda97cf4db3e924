/** Selects the preemption victims on a candidate node, and picks the best of several candidate nodes. */
import { type Pod, type PodDisruptionBudget, matchesLabels, compileLabelSelector } from '@flotilla/api';
import { priorityOf } from '../../framework/nominations.ts';
import type { UnschedulablePod } from '../../framework/plugin.ts';
import type { PluginRejection } from '../../framework/rejection.ts';
import type { Place } from '../../nodes/node-table.ts';

export interface Candidate {
  readonly row: number;
  /** The pods to evict, sorted by descending priority and then by ascending start time. */
  readonly victims: readonly Place[];
  /** The number of victims whose eviction would violate a PodDisruptionBudget. */
  readonly violations: number;
}

const noVictims: PluginRejection = {
  plugin: 'DefaultPreemption',
  rejection: { reasons: ['No preemption victims found for incoming pod'], resolvable: false },
};

/**
 * The placeholder start time of a pod that has not started. It sorts after every real timestamp, so the pod counts as
 * the newest.
 */
const notStarted = '9999';
const startOf = ({ status }: Pod): string => status?.startTime ?? notStarted;

/** Sorts pods by descending priority. Among pods of equal priority, the one that started earlier comes first. */
function byImportance(a: Place, b: Place): number {
  const byPriority = priorityOf(b.pod) - priorityOf(a.pod);
  if (byPriority !== 0) return byPriority;
  const [first, second] = [startOf(a.pod), startOf(b.pod)];
  return first < second ? -1 : first > second ? 1 : 0;
}

/**
 * Finds a minimal set of pods, with a priority lower than `below`, whose eviction lets the pending pod fit on a node.
 * It first removes all such pods from the node table. If the pending pod then fits, it adds them back one by one, most
 * important first. A pod becomes a victim only if adding it back makes the pending pod stop fitting.
 */
export function candidateOn(
  row: number,
  { nodes, check }: UnschedulablePod,
  { budgets, below }: { readonly budgets: readonly PodDisruptionBudget[]; readonly below: number },
): Candidate | PluginRejection {
  const lower = [...nodes.podsOn(row)].filter((place) => priorityOf(place.pod) < below).sort(byImportance);
  if (lower.length === 0) return noVictims;
  return nodes.tryOut(({ add, remove }) => {
    lower.forEach(remove);
    const rejection = check(row);
    if (rejection) {
      lower.forEach(add);
      return rejection;
    }
    const { violating, allowed } = splitByBudget(lower, budgets);
    const mustGo = (place: Place): boolean => {
      add(place);
      if (!check(row)) return false;
      remove(place);
      return true;
    };
    const violations = violating.filter(mustGo);
    const victims = [...violations, ...allowed.filter(mustGo)].sort(byImportance);
    victims.forEach(add);
    return { row, victims, violations: violations.length };
  });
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

/**
 * Splits the victims by whether their eviction would violate a PodDisruptionBudget. The allowed disruptions of a budget
 * are used up in the order of `victims`.
 */
function splitByBudget(
  victims: readonly Place[],
  budgets: readonly PodDisruptionBudget[],
): { readonly violating: readonly Place[]; readonly allowed: readonly Place[] } {
  const violating: Place[] = [];
  const allowed: Place[] = [];
  const left = new Map(budgets.map((budget) => [budget, budget.status?.disruptionsAllowed ?? 0]));
  for (const place of victims) {
    const concerned = budgets.filter((budget) => concerns(budget, place));
    for (const budget of concerned) left.set(budget, (left.get(budget) ?? 0) - 1);
    const breaks = concerned.some((budget) => (left.get(budget) ?? 0) < 0);
    (breaks ? violating : allowed).push(place);
  }
  return { violating, allowed };
}

function concerns({ metadata, spec, status }: PodDisruptionBudget, { pod }: Place): boolean {
  const { namespace, name, labels } = pod.metadata;
  if (metadata.namespace !== namespace || labels === undefined || spec.selector === undefined) return false;
  // A pod listed in `disruptedPods` has already been subtracted from the budget, so do not count it again.
  if (status?.disruptedPods?.[name] !== undefined) return false;
  const selector = compileLabelSelector(spec.selector);
  return selector.length > 0 && matchesLabels(selector, labels);
}
