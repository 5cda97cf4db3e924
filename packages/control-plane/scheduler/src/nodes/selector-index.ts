/**
 * An index that finds, among thousands of label selectors, the few that might match a given pod. Most selectors apply
 * to a single namespace, so they are indexed by namespace and skipped for pods in other namespaces. Most also contain
 * an equality requirement (`app=web`), so they are indexed by that label too. A selector without such a requirement is
 * a candidate regardless of the pod's labels.
 */
import type { LabelRequirements, Pod } from '@flotilla/api';

export interface Selecting {
  readonly selector: LabelRequirements;
  /** The namespaces to which the selector applies, or undefined for all namespaces. */
  readonly namespaces: ReadonlySet<string> | undefined;
  /** Selects namespaces by label, in addition to `namespaces`. */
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
  /**
   * The entries, indexed first by namespace (`*` for several namespaces) and then by a required `key=value` label
   * (empty for none).
   */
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

  /** Calls `visit` for every entry that might select the pod. The caller must still check whether the entry matches. */
  candidates({ metadata: { namespace = '', labels } }: Pod, visit: (entry: T) => void): void {
    for (const scope of [namespace, severalNamespaces]) {
      const byPair = this.#scopes.get(scope);
      if (!byPair) continue;
      byPair.get(noPair)?.forEach(visit);
      for (const key in labels) byPair.get(`${key}=${labels[key]}`)?.forEach(visit);
    }
  }
}
