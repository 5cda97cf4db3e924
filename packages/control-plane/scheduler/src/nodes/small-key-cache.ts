/**
 * A bounded cache for values that the scheduler computes from part of a pod. The key is the serialized form of that
 * part.
 */
import { type BoundedMap, createBoundedMap } from '@flotilla/base';

const keyMaxLength = 8192;

/**
 * Creates an LRU map that does not store entries with long keys. Entries outlive their pods, so a user who creates and
 * deletes large pods could otherwise exhaust the scheduler's memory without exceeding any quota.
 * @param dropped called with each value that is evicted, or that is not stored because its key is too long
 */
export function createSmallKeyCache<V>(
  capacity: number,
  dropped?: (value: V) => void,
): Omit<BoundedMap<string, V>, 'delete'> {
  const entries = createBoundedMap<string, V>(capacity, dropped);
  return {
    get: (key) => (key.length > keyMaxLength ? undefined : entries.get(key)),
    set: (key, value) => (key.length > keyMaxLength ? dropped?.(value) : entries.set(key, value)),
  };
}
