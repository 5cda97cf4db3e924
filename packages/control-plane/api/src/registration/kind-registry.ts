/**
 * Looks up kinds by URL or by type. `KindRegistry` is an immutable value; `LiveKinds` holds the current one, and
 * replaces it when a CustomResourceDefinition changes. Derived values are recomputed then.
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

/** Throws on two kinds that would share a URL or a type. */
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

/** `apps/v1`, or `v1` for the core group. */
export function apiVersionOf({ group, version }: { readonly group: string; readonly version: string }): string {
  return group === '' ? version : `${group}/${version}`;
}

/** The inverse of `apiVersionOf`. */
export function parseApiVersion(apiVersion: string): { readonly group: string; readonly version: string } {
  const slash = apiVersion.indexOf('/');
  if (slash < 0) return { group: '', version: apiVersion };
  return { group: apiVersion.slice(0, slash), version: apiVersion.slice(slash + 1) };
}

/** Holds the current registry. */
export interface LiveKinds {
  readonly current: KindRegistry;
  replace(registry: KindRegistry): void;
  /** Calls the listener after each change. */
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

/** A value that is computed lazily from the kinds, and again after they change. */
export function derivedFromKinds<T>(kinds: LiveKinds, derive: (registry: KindRegistry) => T): () => T {
  let derived: { readonly from: KindRegistry; readonly value: T } | undefined;
  return () => {
    if (derived?.from !== kinds.current) derived = { from: kinds.current, value: derive(kinds.current) };
    return derived.value;
  };
}
