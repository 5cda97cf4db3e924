/** One node on which room could be made, and the choice between several. */
import { type Pod, type PodDisruptionBudget, matchesLabels, compileLabelSelector } from '@flotilla/api';
import { priorityOf } from '../../framework/nominations.ts';
import type { UnschedulablePod } from '../../framework/plugin.ts';
import type { PluginRejection } from '../../framework/rejection.ts';
import type { Place } from '../../nodes/node-table.ts';

export interface Candidate {
  readonly row: number;
  /** The most important first. */
  readonly victims: readonly Place[];
  /** Victims that a disruption budget would not allow. */
  readonly violations: number;
}

const noVictims: PluginRejection = {
  plugin: 'DefaultPreemption',
  rejection: { reasons: ['No preemption victims found for incoming pod'], resolvable: false },
};

/** Sorts after every timestamp: a pod that has not started is the youngest. */
const notStarted = '9999';
const startOf = ({ status }: Pod): string => status?.startTime ?? notStarted;

/** Higher priority first, then the longer running. */
function byImportance(a: Place, b: Place): number {
  const byPriority = priorityOf(b.pod) - priorityOf(a.pod);
  if (byPriority !== 0) return byPriority;
  const [first, second] = [startOf(a.pod), startOf(b.pod)];
  return first < second ? -1 : first > second ? 1 : 0;
}

/**
 * Finds the fewest pods with a priority under `below` that must be evicted so that the pod fits. All such pods are
 * first removed from the table. If the pod fits then, each one is put back, the most important first, and stays if the
 * pod still fits.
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

/** Each step chooses among the candidates that the earlier steps left equal. Lower is better. */
const preferences: readonly ((candidate: Candidate) => number | string)[] = [
  ({ violations }) => violations,
  ({ victims }) => highestPriority(victims),
  // Victims with priorities below 0 must not make a longer list look better.
  ({ victims }) => victims.reduce((sum, { pod }) => sum + priorityOf(pod) + 2 ** 31, 0),
  ({ victims }) => victims.length,
];

const highestPriority = (victims: readonly Place[]): number => (victims[0] ? priorityOf(victims[0].pod) : -Infinity);

/** The earliest start time among the most important victims. */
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
 * Splits the victims by whether a disruption budget still allows their eviction. Earlier victims in the list use up a
 * budget first.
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
  // The budget has counted this pod's eviction already.
  if (status?.disruptedPods?.[name] !== undefined) return false;
  const selector = compileLabelSelector(spec.selector);
  return selector.length > 0 && matchesLabels(selector, labels);
}
