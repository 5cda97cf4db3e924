/** LRU maps and memoization. */
import { LRUCache } from 'lru-cache';

export interface BoundedMap<K, V> {
  get(key: K): V | undefined;
  set(key: K, value: V): void;
  delete(key: K): void;
}

/**
 * Creates an LRU map with at most `capacity` entries.
 * @param onEvict called with each value that is evicted, but not with one that is deleted or replaced
 */
export function createBoundedMap<K, V>(capacity: number, onEvict?: (value: V) => void): BoundedMap<K, V> {
  return new LRUCache<K & {}, V & {}>({
    // The option `max` would allocate the whole capacity at once, and most of these maps stay nearly empty.
    maxSize: capacity,
    sizeCalculation: () => 1,
    ...(onEvict && { dispose: (value, _key, reason) => reason === 'evict' && onEvict(value) }),
  }) as BoundedMap<K, V>;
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
