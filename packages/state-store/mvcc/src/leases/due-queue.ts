/**
 * A priority queue of leases by due time, implemented as a binary heap of (time, lease ID). Only the latest `set` for a
 * lease is valid. Older items stay in the heap and are skipped when they reach the top.
 */
interface Due {
  readonly atMs: number;
  readonly id: bigint;
}

export class DueQueue {
  readonly #heap: Due[] = [];
  /** The due time from the latest `set` call, by lease ID. */
  readonly #timesMs = new Map<bigint, number>();

  set(id: bigint, atMs: number): void {
    this.#timesMs.set(id, atMs);
    this.#push({ id, atMs });
  }

  delete(id: bigint): void {
    this.#timesMs.delete(id);
  }

  clear(): void {
    this.#timesMs.clear();
    this.#heap.length = 0;
  }

  /**
   * Removes the lease with the earliest due time and returns its ID. Returns undefined if no lease is due at `nowMs`.
   */
  take(nowMs: number): bigint | undefined {
    for (let next = this.#heap[0]; next && next.atMs <= nowMs; next = this.#heap[0]) {
      this.#pop();
      if (this.#timesMs.get(next.id) !== next.atMs) continue;
      this.#timesMs.delete(next.id);
      return next.id;
    }
    return undefined;
  }

  #push(due: Due): void {
    const heap = this.#heap;
    let at = heap.length;
    heap.push(due);
    while (at > 0) {
      const parent = (at - 1) >>> 1;
      const above = heap[parent] as Due;
      if (above.atMs <= due.atMs) break;
      heap[at] = above;
      at = parent;
    }
    heap[at] = due;
  }

  #pop(): void {
    const heap = this.#heap;
    const last = heap.pop();
    if (last === undefined || heap.length === 0) return;
    let at = 0;
    for (;;) {
      let child = at * 2 + 1;
      if (child >= heap.length) break;
      if (child + 1 < heap.length && (heap[child + 1] as Due).atMs < (heap[child] as Due).atMs) child++;
      const below = heap[child] as Due;
      if (below.atMs >= last.atMs) break;
      heap[at] = below;
      at = child;
    }
    heap[at] = last;
  }
}
