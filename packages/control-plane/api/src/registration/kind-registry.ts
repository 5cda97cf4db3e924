/**
 * Looks up kinds by resource or by type. A `KindRegistry` is immutable. `LiveKinds` holds the current registry, which
 * is replaced when a CustomResourceDefinition changes. Values derived from the registry are then recomputed.
 */
import type { GroupVersionKind, GroupVersionResource, Kind } from '../kind.ts';

export interface KindRegistry {
  /** Every served version of every resource. */
  readonly kinds: readonly Kind[];
  byResource(resource: GroupVersionResource): Kind | undefined;
  byKind(kind: GroupVersionKind): Kind | undefined;
  /** Finds a kind by an object's `apiVersion` and `kind`. */
  byType(type: { readonly apiVersion: string; readonly kind: string }): Kind | undefined;
}

/**
 * Builds a registry from a list of kinds.
 * @throws Error if two kinds in one API version have the same plural or the same kind name.
 */
export function kindRegistry(rows: readonly Kind[]): KindRegistry {
  const byResource = new Map<string, Kind>();
  const byType = new Map<string, Kind>();
  for (const row of rows) {
    put(byResource, `${row.apiVersion} ${row.plural}`, row);
    put(byType, `${row.apiVersion} ${row.kind}`, row);
  }
  return {
    kinds: rows,
    byResource: ({ group, version, resource }) => byResource.get(`${apiVersionOf({ group, version })} ${resource}`),
    byKind: ({ group, version, kind }) => byType.get(`${apiVersionOf({ group, version })} ${kind}`),
    byType: ({ apiVersion, kind }) => byType.get(`${apiVersion} ${kind}`),
  };
}

function put(map: Map<string, Kind>, key: string, row: Kind): void {
  if (map.has(key)) throw new Error(`two kinds are registered as ${key}`);
  map.set(key, row);
}

/** Joins a group and a version into an `apiVersion`, such as `apps/v1`, or `v1` for the core group. */
export function apiVersionOf({ group, version }: { readonly group: string; readonly version: string }): string {
  return group === '' ? version : `${group}/${version}`;
}

/** Splits an `apiVersion` into its group and version. */
export function parseApiVersion(apiVersion: string): { readonly group: string; readonly version: string } {
  const slash = apiVersion.indexOf('/');
  if (slash < 0) return { group: '', version: apiVersion };
  return { group: apiVersion.slice(0, slash), version: apiVersion.slice(slash + 1) };
}

/** Holds the current `KindRegistry`, which is replaced when the set of served kinds changes. */
export interface LiveKinds {
  readonly current: KindRegistry;
  replace(registry: KindRegistry): void;
  /** Registers a listener that is called each time the registry is replaced. */
  onReplace(listener: () => void): void;
}

export function liveKinds(first: KindRegistry): LiveKinds {
  let current = first;
  const listeners: (() => void)[] = [];
  return {
    get current() {
      return current;
    },
    replace(registry) {
      current = registry;
      for (const listener of listeners) listener();
    },
    onReplace(listener) {
      listeners.push(listener);
    },
  };
}

/**
 * Returns a getter for a value derived from the kind registry. The value is computed on first use, and again after the
 * registry is replaced.
 */
export function derivedFromKinds<T>(kinds: LiveKinds, derive: (registry: KindRegistry) => T): () => T {
  let derived: { readonly from: KindRegistry; readonly value: T } | undefined;
  return () => {
    if (derived?.from !== kinds.current) derived = { from: kinds.current, value: derive(kinds.current) };
    return derived.value;
  };
}
