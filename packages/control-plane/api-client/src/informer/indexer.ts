/**
 * An informer's cache, which stores objects by key and maintains secondary indexes. The objects that it returns are
 * shared and must not be mutated.
 *
 * Invariant: an object is indexed under exactly the values that the index functions return for the object's version in
 * `objects`.
 */
import type { KubeObject } from '@flotilla/api';
import { assert } from '@flotilla/base';
import { keyOf } from '../client/keys.ts';

/** Maps the name of each index to the function that computes an object's values in that index. */
export type Indexers<T extends KubeObject> = Readonly<Record<string, (object: T) => readonly string[]>>;

/** The name of the index by namespace, which every informer has. */
export const namespaceIndex = 'namespace';

export interface ReadonlyIndexer<T extends KubeObject> {
  readonly size: number;
  get(key: string): T | undefined;
  list(): readonly T[];
  /** Returns the objects that are indexed under `value` in the named index. */
  byIndex(index: string, value: string): readonly T[];
  countByIndex(index: string, value: string): number;
  /** Returns all values in the named index that have at least one object. */
  indexValues(index: string): readonly string[];
}

export interface Indexer<T extends KubeObject> extends ReadonlyIndexer<T> {
  /**
   * Adds an object to the cache, or replaces the cached version.
   * @param key the object's key, if the caller has already computed it
   * @returns the version that was replaced, if any
   */
  put(object: T, key?: string): T | undefined;
  remove(key: string): T | undefined;
  keys(): readonly string[];
  /** Adds indexes, which also cover the existing objects. An existing index of the same name is kept. */
  addIndexers(indexers: Indexers<T>): void;
}

export function createIndexer<T extends KubeObject>(indexers: Indexers<T>): Indexer<T> {
  const objects = new Map<string, T>();
  const definitions = new Map(Object.entries<Indexers<T>[string]>({ [namespaceIndex]: namespaceOf, ...indexers }));
  /** The indexes that have been built so far. Each index is built lazily, when it is first queried. */
  const indexes = new Map<string, Index<T>>();

  const setsOf = (name: string): Index<T>['sets'] => {
    const known = indexes.get(name);
    if (known) return known.sets;
    const valuesOf = definitions.get(name);
    assert(valuesOf !== undefined, `there is no index "${name}"`);
    const index: Index<T> = { valuesOf, sets: new Map() };
    indexes.set(name, index);
    for (const [key, object] of objects) move(index, key, undefined, object);
    return index.sets;
  };

  return {
    addIndexers(further) {
      for (const [name, valuesOf] of Object.entries(further))
        if (!definitions.has(name)) definitions.set(name, valuesOf);
    },
    get size() {
      return objects.size;
    },
    get: (key) => objects.get(key),
    list: () => [...objects.values()],
    keys: () => [...objects.keys()],
    byIndex: (name, value) => [...(setsOf(name).get(value)?.values() ?? none)],
    countByIndex: (name, value) => setsOf(name).get(value)?.size ?? 0,
    indexValues: (name) => [...setsOf(name).keys()],
    put(object, key = keyOf(object)) {
      const old = objects.get(key);
      objects.set(key, object);
      for (const index of indexes.values()) move(index, key, old, object);
      return old;
    },
    remove(key) {
      const old = objects.get(key);
      objects.delete(key);
      for (const index of indexes.values()) move(index, key, old, undefined);
      return old;
    },
  };
}

/** Presents several caches with disjoint keys, such as those of several namespaces, as one. */
export function mergeIndexers<T extends KubeObject>(parts: readonly ReadonlyIndexer<T>[]): ReadonlyIndexer<T> {
  const [first] = parts;
  if (first && parts.length === 1) return first;
  return {
    get size() {
      return parts.reduce((sum, part) => sum + part.size, 0);
    },
    get: (key) => parts.find((part) => part.get(key))?.get(key),
    list: () => parts.flatMap((part) => part.list()),
    byIndex: (index, value) => parts.flatMap((part) => part.byIndex(index, value)),
    countByIndex: (index, value) => parts.reduce((sum, part) => sum + part.countByIndex(index, value), 0),
    indexValues: (index) => [...new Set(parts.flatMap((part) => part.indexValues(index)))],
  };
}

interface Index<T> {
  readonly valuesOf: (object: T) => readonly string[];
  /** Maps each index value to the objects that have that value, by object key. */
  readonly sets: Map<string, Map<string, T>>;
}

const none: readonly never[] = [];

function namespaceOf({ metadata }: KubeObject): readonly string[] {
  return [metadata.namespace ?? ''];
}

/**
 * Updates one index after an object was added, changed or removed. If the object keeps an index value, its entry is
 * overwritten in place, which preserves the entry's position and reuses its key string.
 */
function move<T>({ valuesOf, sets }: Index<T>, key: string, old: T | undefined, object: T | undefined): void {
  const values: readonly string[] = object === undefined ? none : valuesOf(object);
  const oldValues = old === undefined ? none : valuesOf(old);
  // A Set is built only for long lists of values. Most indexes have one value per object, but an object may have
  // thousands of labels or owners.
  const staying = Math.min(values.length, oldValues.length) > 8 ? new Set(values) : undefined;
  for (const value of oldValues) {
    if (staying ? staying.has(value) : values.includes(value)) continue;
    const set = sets.get(value);
    set?.delete(key);
    if (set?.size === 0) sets.delete(value);
  }
  if (object === undefined) return;
  for (const value of values) {
    const set = sets.get(value);
    if (set) set.set(key, object);
    else sets.set(value, new Map<string, T>().set(key, object));
  }
}
