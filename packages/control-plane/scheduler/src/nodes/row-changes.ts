/**
 * Records the changed rows of the node table, in order, in a ring buffer. A cache of per-node results reads the changes
 * since its last update, so that it does not have to re-evaluate every row.
 */
const remembered = 1 << 14;

export class RowChanges {
  readonly #ring = new Int32Array(remembered);
  #position = 0;

  /** The total number of changes so far. A reader saves this value and later passes it to `since`. */
  get position(): number {
    return this.#position;
  }

  add(row: number): void {
    this.#ring[this.#position++ % remembered] = row;
  }

  /** Records that every row has changed. */
  addAll(): void {
    this.#position += remembered + 1;
  }

  /**
   * Calls `visit` with the row of each change since `position`. A row that changed twice may be visited twice.
   * @returns false, without calling `visit`, if the ring buffer has overflowed since `position`. The caller must then
   *   assume that every row changed.
   */
  since(position: number, visit: (row: number) => void): boolean {
    if (this.#position - position > remembered) return false;
    for (let at = position, last = -1; at < this.#position; at++) {
      const row = this.#ring[at % remembered] ?? -1;
      if (row !== last) visit(row);
      last = row;
    }
    return true;
  }
}
