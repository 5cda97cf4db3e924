/** A map that holds at most `capacity` entries and evicts the least recently used entry when it is full. */

export interface BoundedMap<K, V> {
  readonly size: number;
  get(key: K): V | undefined;
  set(key: K, value: V): void;
  delete(key: K): void;
}

/**
 * Creates an LRU map with at most `capacity` entries.
 * @param dropped called with each value that is evicted
 */
export function createBoundedMap<K, V>(capacity: number, dropped?: (value: V) => void): BoundedMap<K, V> {
  // A Map iterates in insertion order and each access re-inserts its key, so the first key is the least recently used.
  const entries = new Map<K, V>();
  return {
    get size() {
      return entries.size;
    },
    get(key) {
      const value = entries.get(key);
      if (value === undefined) return undefined;
      entries.delete(key);
      entries.set(key, value);
      return value;
    },
    set(key, value) {
      entries.delete(key);
      entries.set(key, value);
      if (entries.size <= capacity) return;
      const [oldest] = entries;
      if (!oldest) return;
      entries.delete(oldest[0]);
      dropped?.(oldest[1]);
    },
    delete: (key) => void entries.delete(key),
  };
}

/** Memoizes the pure function `compute`, caching the results for the `capacity` most recently used arguments. */
export function memoizeRecent<K, V extends object>(capacity: number, compute: (key: K) => V): (key: K) => V {
  const results = createBoundedMap<K, V>(capacity);
  return (key) => {
    let result = results.get(key);
    if (!result) results.set(key, (result = compute(key)));
    return result;
  };
}

/**
 * Memoizes the pure function `compute` in a WeakMap, so a result is cached until its argument is garbage collected.
 * Arguments must be immutable.
 */
export function memoizedWeakly<K extends object, V>(compute: (key: K) => V): (key: K) => V {
  const results = new WeakMap<K, { readonly value: V }>();
  return (key) => {
    let result = results.get(key);
    if (!result) results.set(key, (result = { value: compute(key) }));
    return result.value;
  };
}
