/**
 * Finds, among thousands of selectors, the few that may select a pod, by the pod's labels. Most selectors begin with
 * plain equality (`app=web`); they are indexed by that pair. The others are always candidates.
 */
import type { LabelRequirements, StringMap } from '@flotilla/api';

export interface Selecting {
  readonly selector: LabelRequirements;
}

function pairOf({ selector }: Selecting): string | undefined {
  for (const { key, operator, values } of selector) {
    if (operator === 'in' && values.size === 1) return `${key}=${[...values][0]}`;
  }
  return undefined;
}

export class SelectorIndex<T extends Selecting> {
  readonly #byPair = new Map<string, Set<T>>();
  readonly #others = new Set<T>();

  add(entry: T): void {
    const pair = pairOf(entry);
    if (pair === undefined) {
      this.#others.add(entry);
      return;
    }
    const entries = this.#byPair.get(pair) ?? new Set<T>();
    this.#byPair.set(pair, entries.add(entry));
  }

  delete(entry: T): void {
    this.#others.delete(entry);
    const pair = pairOf(entry) ?? '';
    const entries = this.#byPair.get(pair);
    entries?.delete(entry);
    if (entries?.size === 0) this.#byPair.delete(pair);
  }

  /** Calls back with every entry whose selector may select these labels; the caller asks the selector itself. */
  candidates(labels: StringMap | undefined, visit: (entry: T) => void): void {
    this.#others.forEach(visit);
    if (this.#byPair.size === 0 || labels === undefined) return;
    for (const key in labels) this.#byPair.get(`${key}=${labels[key]}`)?.forEach(visit);
  }
}
