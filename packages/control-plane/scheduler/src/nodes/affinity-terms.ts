/**
 * Indexes the pod affinity and anti-affinity terms of the pods that are already placed, because those terms also affect
 * pods that are scheduled later. Identical terms share one entry with a pod count for each node, so a new pod is
 * compared only once with a rule that a thousand replicas have.
 */
import type { Pod, PodAffinityTerm } from '@flotilla/api';
import type { PlacedPod } from './pod-counts.ts';
import { type PodTerm, compileTerm } from './pod-term.ts';
import { type PodsByRow, RowCounts } from './row-counts.ts';
import { SelectorIndex } from './selector-index.ts';

/**
 * The effect that a placed pod's term has on a new pod that the term selects.
 * - `forbids`: required anti-affinity. The new pod must stay out of the placed pod's topology domain.
 * - `requires`: required affinity. It is not binding for the new pod, but raises the score of the domain.
 * - `prefers`: preferred affinity or anti-affinity. It changes the score of the domain by `weight`.
 */
export type TermRole = 'forbids' | 'requires' | 'prefers';

export interface BroughtTerm extends PodTerm {
  readonly role: TermRole;
  /**
   * The weight of a `prefers` term: positive for affinity and negative for anti-affinity. It is 0 for the other roles.
   */
  readonly weight: number;
  /** The number of pods with this term on each node, indexed by node table row. */
  readonly byRow: PodsByRow;
}

interface Entry extends BroughtTerm {
  readonly byRow: RowCounts;
}

type Draft = Pick<BroughtTerm, 'role' | 'weight'> & { readonly term: PodTerm };

function termsOf(pod: Pod): readonly Draft[] {
  const { podAffinity, podAntiAffinity } = pod.spec?.affinity ?? {};
  const compiled = (role: TermRole, terms: readonly PodAffinityTerm[] | undefined): Draft[] =>
    (terms ?? []).map((term) => ({ role, weight: 0, term: compileTerm(term, pod) }));
  const weighted = (affinity: typeof podAffinity, sign: 1 | -1): Draft[] =>
    (affinity?.preferredDuringSchedulingIgnoredDuringExecution ?? []).map(({ weight, podAffinityTerm }) => ({
      role: 'prefers',
      weight: sign * weight,
      term: compileTerm(podAffinityTerm, pod),
    }));
  return [
    ...compiled('forbids', podAntiAffinity?.requiredDuringSchedulingIgnoredDuringExecution),
    ...compiled('requires', podAffinity?.requiredDuringSchedulingIgnoredDuringExecution),
    ...weighted(podAffinity, 1),
    ...weighted(podAntiAffinity, -1),
  ];
}

export class AffinityTerms {
  readonly #entries = new Map<string, Entry>();
  readonly #index = new SelectorIndex<Entry>();

  /** Updates the index with the terms of a pod that was placed (`amount` is 1) or removed (`amount` is -1). */
  count({ pod, row }: PlacedPod, amount: 1 | -1): void {
    if (!pod.spec?.affinity?.podAffinity && !pod.spec?.affinity?.podAntiAffinity) return;
    for (const { role, weight, term } of termsOf(pod)) {
      const key = `${role} ${weight} ${term.key}`;
      const entry = this.#entries.get(key) ?? this.#begin(key, { ...term, role, weight, byRow: new RowCounts() });
      entry.byRow.add(row, amount);
      if (entry.byRow.rows.length > 0) continue;
      this.#entries.delete(key);
      this.#index.delete(entry);
    }
  }

  /**
   * Calls `visit` for each indexed term that might select `pod`. The caller must still check whether the term matches.
   */
  candidates(pod: Pod, visit: (term: BroughtTerm) => void): void {
    this.#index.candidates(pod, visit);
  }

  #begin(key: string, entry: Entry): Entry {
    this.#entries.set(key, entry);
    this.#index.add(entry);
    return entry;
  }
}
