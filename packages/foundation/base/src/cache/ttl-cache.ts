/** An LRU cache with a time to live. Concurrent loads of one key are deduplicated. Failures are not cached. */
import type { Clock } from '../time/clock.ts';
import { createBoundedMap } from './bounded-map.ts';

interface TtlCache<T> {
  /** Returns the cached value, or calls `load` on a miss. */
  get(key: string, load: () => Promise<T>): T | Promise<T>;
}

interface TtlCacheOptions<T> {
  readonly clock: Clock;
  /** Maximum number of entries. */
  readonly capacity: number;
  /** Returns the time to live for a loaded value, in milliseconds. */
  readonly ttlMs: (value: T) => number;
}

export function createTtlCache<T>({ clock, capacity, ttlMs }: TtlCacheOptions<T>): TtlCache<T> {
  const entries = createBoundedMap<string, { readonly value: T; readonly expiresMs: number }>(capacity);
  const inFlight = new Map<string, Promise<T>>();
  return {
    get(key, load) {
      const entry = entries.get(key);
      if (entry && clock.monotonicMs() < entry.expiresMs) return entry.value;
      const running = inFlight.get(key);
      if (running) return running;
      const loading = load()
        .then((value) => {
          entries.set(key, { value, expiresMs: clock.monotonicMs() + ttlMs(value) });
          return value;
        })
        .finally(() => inFlight.delete(key));
      inFlight.set(key, loading);
      return loading;
    },
  };
}
