/**
 * An informer's cache: objects by key, and secondary indexes. The objects that it returns are shared and must not be
 * mutated.
 *
 * Invariant: an object is indexed under exactly the values that its indexers return for the version in `objects`.
 */
import type { KubeObject } from '@flotilla/api';
import { assert } from '@flotilla/base';
import { keyOf } from '../client/keys.ts';

/** Index name → the function that computes an object's index values. */
export type Indexers<T extends KubeObject> = Readonly<Record<string, (object: T) => readonly string[]>>;

/** The index that every informer has. */
export const namespaceIndex = 'namespace';

export interface ReadonlyIndexer<T extends KubeObject> {
  readonly size: number;
  get(key: string): T | undefined;
  list(): readonly T[];
  /** The objects with `value` in that index. */
  byIndex(index: string, value: string): readonly T[];
  countByIndex(index: string, value: string): number;
  /** The values under which that index has objects. */
  indexValues(index: string): readonly string[];
}

export interface Indexer<T extends KubeObject> extends ReadonlyIndexer<T> {
  /** @param key the object's key, if the caller has it. @returns the version that was replaced, if any. */
  put(object: T, key?: string): T | undefined;
  remove(key: string): T | undefined;
  keys(): readonly string[];
  /** Adds indexes, which also cover the existing objects. An existing index of the same name is kept. */
  addIndexers(indexers: Indexers<T>): void;
}

export function createIndexer<T extends KubeObject>(indexers: Indexers<T>): Indexer<T> {
  const objects = new Map<string, T>();
  const definitions = new Map(Object.entries<Indexers<T>[string]>({ [namespaceIndex]: namespaceOf, ...indexers }));
  /** An index is built at its first use. */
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

interface Index<T> {
  readonly valuesOf: (object: T) => readonly string[];
  /** Value → key → object. */
  readonly sets: Map<string, Map<string, T>>;
}

const none: readonly never[] = [];

function namespaceOf({ metadata }: KubeObject): readonly string[] {
  return [metadata.namespace ?? ''];
}

/** Entries whose value stays are overwritten in place. They keep their position, and the one string that is their key. */
function move<T>({ valuesOf, sets }: Index<T>, key: string, old: T | undefined, object: T | undefined): void {
  const values: readonly string[] = object === undefined ? none : valuesOf(object);
  const oldValues = old === undefined ? none : valuesOf(old);
  // Most indexes have one value for an object, but an object may have thousands of labels or owners.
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
