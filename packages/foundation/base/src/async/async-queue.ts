/**
 * A bounded queue that connects one or more producers to a single consumer, which reads it as an async iterable.
 *
 * Invariant: the consumer is never waiting while `items` is non-empty. When the queue is full, `push` returns false and
 * the producer decides what to drop, so no item is lost silently.
 */

export interface AsyncQueue<T> extends AsyncIterable<T> {
  /** Adds an item. Returns false, without adding it, if the queue is full or has ended. */
  push(item: T): boolean;
  /** Closes the queue. The consumer's iteration finishes after it has read the items that are already queued. */
  end(): void;
  /**
   * Closes the queue with an error, which the consumer receives after it has read the items that are already queued.
   */
  fail(error: Error): void;
  readonly size: number;
}

/**
 * Creates an empty queue.
 * @param capacity the maximum number of queued items. Pass Infinity if the producer is limited in some other way.
 */
export function createAsyncQueue<T>(capacity: number): AsyncQueue<T> {
  const items: T[] = [];
  let waiting: { resolve(result: IteratorResult<T, undefined>): void; reject(error: Error): void } | undefined;
  let ended = false;
  let failure: Error | undefined;

  const finish = (): void => {
    if (!waiting) return;
    const { resolve, reject } = waiting;
    waiting = undefined;
    if (failure) reject(failure);
    else resolve({ value: undefined, done: true });
  };

  const iterator: AsyncIterator<T, undefined> = {
    next() {
      const item = items.shift();
      if (item !== undefined) return Promise.resolve({ value: item, done: false });
      if (failure) return Promise.reject(failure);
      if (ended) return Promise.resolve({ value: undefined, done: true });
      return new Promise((resolve, reject) => {
        waiting = { resolve, reject };
      });
    },
    return() {
      ended = true;
      items.length = 0;
      finish();
      return Promise.resolve({ value: undefined, done: true });
    },
  };

  return {
    push(item) {
      if (ended || items.length >= capacity) return false;
      if (waiting) {
        const { resolve } = waiting;
        waiting = undefined;
        resolve({ value: item, done: false });
      } else {
        items.push(item);
      }
      return true;
    },
    end() {
      ended = true;
      finish();
    },
    fail(error) {
      if (ended) return;
      ended = true;
      failure = error;
      finish();
    },
    get size() {
      return items.length;
    },
    [Symbol.asyncIterator]: () => iterator,
  };
}
