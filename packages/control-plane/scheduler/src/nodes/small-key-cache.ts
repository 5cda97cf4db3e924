/** A cache for what the scheduler computes from a part of a pod, with that part's text as the key. */
import { type BoundedMap, createBoundedMap } from '@flotilla/base';

const keyMaxLength = 8192;

/**
 * An LRU map that does not keep entries with long keys. Entries outlive their pods, so whoever creates and deletes large pods
 * could otherwise fill the scheduler's memory, within any quota.
 * @param dropped called with each value that is evicted, or not kept at all
 */
export function createSmallKeyCache<V>(
  capacity: number,
  dropped?: (value: V) => void,
): Omit<BoundedMap<string, V>, 'size' | 'delete'> {
  const entries = createBoundedMap<string, V>(capacity, dropped);
  return {
    get: (key) => (key.length > keyMaxLength ? undefined : entries.get(key)),
    set: (key, value) => (key.length > keyMaxLength ? dropped?.(value) : entries.set(key, value)),
  };
}
