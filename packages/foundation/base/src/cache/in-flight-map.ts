/**
 * A replacement for a long-lived Map that holds short-lived entries, such as in-flight requests. It avoids memory
 * retention in V8.
 *
 * V8 rehashes a Map after every few deletions. The obsolete hash table still references its entries and the table that
 * replaced it. Once one table is promoted to the old generation, this chain keeps all later entries alive until the
 * next full garbage collection. This class breaks the chain by periodically copying the entries to a new Map.
 */
export class InFlightMap<K, V> {
  #entries = new Map<K, V>();
  #deletions = 0;
  /**
   * The number of iterations in progress. The Map is not replaced during an iteration, because the iterator must see
   * later changes.
   */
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
