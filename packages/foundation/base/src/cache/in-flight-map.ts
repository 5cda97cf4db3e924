/**
 * A long-lived Map of short-lived entries, such as the requests in flight.
 *
 * V8 rehashes a Map every few deletions. The obsolete table keeps its entries and links to its successor. Once one table is in the old
 * generation, that chain keeps every later entry alive until the next full collection. Moving to a new Map now and then cuts it.
 */
export class InFlightMap<K, V> {
  #entries = new Map<K, V>();
  #deletions = 0;
  /** An iteration must see later changes, so the Map stays while there is one. */
  #iterations = 0;

  get size(): number {
    return this.#entries.size;
  }

  get(key: K): V | undefined {
    return this.#entries.get(key);
  }

  set(key: K, value: V): void {
    this.#entries.set(key, value);
  }

  delete(key: K): boolean {
    if (!this.#entries.delete(key)) return false;
    if (++this.#deletions > 32 + 8 * this.#entries.size && this.#iterations === 0) {
      this.#entries = new Map(this.#entries);
      this.#deletions = 0;
    }
    return true;
  }

  clear(): void {
    this.#entries.clear();
  }

  *values(): Generator<V, void> {
    this.#iterations++;
    try {
      yield* this.#entries.values();
    } finally {
      this.#iterations--;
    }
  }
}
