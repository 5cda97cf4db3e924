/** Tells loops that something changed in the store. A loop takes the signal before it reads, so it misses no change. */
import type { StoreWatch } from './store-watch.ts';

export interface StoreChanges {
  /** Aborted by the next change. */
  next(): AbortSignal;
  end(): void;
}

export function changesBelow(storeWatch: StoreWatch, prefixes: readonly string[]): StoreChanges {
  let changed = new AbortController();
  const wake = (): void => changed.abort();
  const ends = prefixes.map((prefix) => storeWatch.subscribe(prefix, { onChanges: wake, onLost: wake }));
  return {
    next() {
      changed = new AbortController();
      return changed.signal;
    },
    end() {
      for (const end of ends) end();
    },
  };
}
