/** Disruption budgets as preemption sees them: which victims would break one. */
import { type PodDisruptionBudget, matchesLabels, requirementsOf } from '@flotilla/api';
import type { Place } from '../../nodes/node-table.ts';

/**
 * Splits the victims by whether a disruption budget still allows their eviction. Earlier victims in the list use up a
 * budget first.
 */
export function splitByBudget(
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
  const selector = requirementsOf(spec.selector);
  return selector.length > 0 && matchesLabels(selector, labels);
}
