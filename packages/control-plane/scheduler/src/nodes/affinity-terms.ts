/**
 * The affinity terms of placed pods. These terms also apply to pods that come later. Equal terms share one entry with a
 * count for each row, so a thousand replicas with one rule cost a new pod one comparison.
 */
import type { Pod, PodAffinityTerm } from '@flotilla/api';
import type { PlacedPod } from './pod-counts.ts';
import { type PodTerm, compileTerm } from './pod-term.ts';
import { type PodsByRow, RowCounts } from './row-counts.ts';
import { SelectorIndex } from './selector-index.ts';

/**
 * The effect of a term on a pod that it selects.
 * - `forbids`: required anti-affinity. The pod must stay out of the term's domains.
 * - `requires`: required affinity. It was a condition for the term's owner, and still attracts other pods.
 * - `prefers`: changes the score of the term's domains by `weight`.
 */
export type TermRole = 'forbids' | 'requires' | 'prefers';

export interface BroughtTerm extends PodTerm {
  readonly role: TermRole;
  /** For `prefers`: above 0 draws pods near, below 0 keeps them away. Otherwise 0. */
  readonly weight: number;
  /** Row → how many pods with this term are there. */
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

  /** Counts a pod that was placed, or removed. */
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

  /** Calls back with the terms that may select this pod. */
  candidates(pod: Pod, visit: (term: BroughtTerm) => void): void {
    this.#index.candidates(pod, visit);
  }

  #begin(key: string, entry: Entry): Entry {
    this.#entries.set(key, entry);
    this.#index.add(entry);
    return entry;
  }
}
