/**
 * Finds, among thousands of selectors, the few that may select a pod, by the pod's namespace and labels. Most selectors are for
 * one namespace, and cost the pods of other namespaces nothing. Most begin with plain equality (`app=web`); they are indexed by
 * that pair. The others are always candidates.
 */
import type { LabelRequirements, Pod } from '@flotilla/api';

export interface Selecting {
  readonly selector: LabelRequirements;
  /** Undefined for all. */
  readonly namespaces: ReadonlySet<string> | undefined;
  /** Selects further namespaces. */
  readonly namespaceSelector?: LabelRequirements | undefined;
}

const severalNamespaces = '*';
const noPair = '';

function scopeOf({ namespaces, namespaceSelector }: Selecting): string {
  const [only = severalNamespaces] = namespaces?.size === 1 && !namespaceSelector ? namespaces : [];
  return only;
}

function pairOf({ selector }: Selecting): string {
  for (const { key, operator, values } of selector) {
    if (operator === 'in' && values.size === 1) return `${key}=${[...values][0]}`;
  }
  return noPair;
}

export class SelectorIndex<T extends Selecting> {
  /** Scope → pair → entries. */
  readonly #scopes = new Map<string, Map<string, Set<T>>>();

  add(entry: T): void {
    const [scope, pair] = [scopeOf(entry), pairOf(entry)];
    const byPair = this.#scopes.get(scope) ?? new Map<string, Set<T>>();
    this.#scopes.set(scope, byPair.set(pair, (byPair.get(pair) ?? new Set<T>()).add(entry)));
  }

  delete(entry: T): void {
    const [scope, pair] = [scopeOf(entry), pairOf(entry)];
    const byPair = this.#scopes.get(scope);
    const entries = byPair?.get(pair);
    entries?.delete(entry);
    if (entries?.size === 0) byPair?.delete(pair);
    if (byPair?.size === 0) this.#scopes.delete(scope);
  }

  /** Calls back with every entry that may select this pod; the caller asks the entry itself. */
  candidates({ metadata: { namespace = '', labels } }: Pod, visit: (entry: T) => void): void {
    for (const scope of [namespace, severalNamespaces]) {
      const byPair = this.#scopes.get(scope);
      if (!byPair) continue;
      byPair.get(noPair)?.forEach(visit);
      for (const key in labels) byPair.get(`${key}=${labels[key]}`)?.forEach(visit);
    }
  }
}
