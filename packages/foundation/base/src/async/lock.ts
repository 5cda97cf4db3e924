/** Locks for async work within one process. Calls run one at a time, in order, and a failed call holds up no other. */

export type Lock = <T>(work: () => Promise<T> | T) => Promise<T>;

/** A lock for each key. A key that no call holds or waits for takes no memory. */
export type KeyedLock<Key = string> = <T>(key: Key, work: () => Promise<T> | T) => Promise<T>;

export function createLock(): Lock {
  const lock = createKeyedLock<undefined>();
  return (work) => lock(undefined, work);
}

export function createKeyedLock<Key = string>(): KeyedLock<Key> {
  const tails = new Map<Key, Promise<void>>();
  return (key, work) => {
    const result = (tails.get(key) ?? Promise.resolve()).then(work);
    const release = (): void => {
      if (tails.get(key) === tail) tails.delete(key);
    };
    const tail = result.then(release, release);
    tails.set(key, tail);
    return result;
  };
}
