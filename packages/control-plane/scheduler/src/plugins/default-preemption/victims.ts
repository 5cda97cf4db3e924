/**
 * Ranks the pods that preemption may evict. They are evicted in *units*: a single pod, or all pods of a PodGroup whose
 * `disruptionMode` is `all`.
 */
import { type Pod, type PodDisruptionBudget, compileLabelSelector, matchesLabels } from '@flotilla/api';
import { keyOf } from '@flotilla/api-client';
import { priorityOf } from '../../framework/nominations.ts';
import type { NodeTable, Place } from '../../nodes/node-table.ts';

export type Unit = readonly [Place, ...Place[]];

/**
 * The placeholder start time of a pod that has not started. It sorts after every real timestamp, so the pod counts as
 * the newest.
 */
export const notStarted = '9999';
export const startOf = ({ status }: Pod): string => status?.startTime ?? notStarted;

/** Sorts pods by descending priority. Among pods of equal priority, the one that started earlier comes first. */
export function byImportance(a: Place, b: Place): number {
  const byPriority = priorityOf(b.pod) - priorityOf(a.pod);
  if (byPriority !== 0) return byPriority;
  const [first, second] = [startOf(a.pod), startOf(b.pod)];
  return first < second ? -1 : first > second ? 1 : 0;
}

/**
 * Returns the units of those of `places` whose priority is lower than `below`, the most important first. Among units of
 * equal priority, that is the largest.
 */
export function unitsAmong(places: Iterable<Place>, { groups }: NodeTable, below: number): readonly Unit[] {
  const units: Unit[] = [];
  const taken = new Set<Place>();
  for (const place of places) {
    if (priorityOf(place.pod) >= below || taken.has(place)) continue;
    const group = groups.of(place.pod);
    const members = group?.spec.disruptionMode?.all && groups.placed(keyOf(group));
    const unit = members?.has(place) ? [...members].sort(byImportance) : [place];
    if (unit.length > 1) for (const member of unit) taken.add(member);
    if (unit.every(({ pod }) => priorityOf(pod) < below)) units.push(unit as unknown as Unit);
  }
  return units.sort(
    (a, b) => priorityOf(b[0].pod) - priorityOf(a[0].pod) || b.length - a.length || byImportance(a[0], b[0]),
  );
}

/**
 * Splits the units by whether their eviction would violate a PodDisruptionBudget. The allowed disruptions of a budget
 * are used up in the order of `units`.
 */
export function splitByBudget(
  units: readonly Unit[],
  budgets: readonly PodDisruptionBudget[],
): { readonly violating: readonly Unit[]; readonly allowed: readonly Unit[] } {
  if (budgets.length === 0) return { violating: [], allowed: units };
  const violating: Unit[] = [];
  const allowed: Unit[] = [];
  const left = new Map(budgets.map((budget) => [budget, budget.status?.disruptionsAllowed ?? 0]));
  for (const unit of units) {
    const concerned = unit.flatMap((place) => budgets.filter((budget) => concerns(budget, place)));
    for (const budget of concerned) left.set(budget, (left.get(budget) ?? 0) - 1);
    const breaks = concerned.some((budget) => (left.get(budget) ?? 0) < 0);
    (breaks ? violating : allowed).push(unit);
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
