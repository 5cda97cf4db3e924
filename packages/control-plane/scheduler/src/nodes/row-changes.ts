/**
 * A ring buffer of the rows of the node table that changed, in order. A cache of answers about rows reads the changes
 * since its last update, so it need not check every row again.
 */
const remembered = 1 << 14;

export class RowChanges {
  readonly #ring = new Int32Array(remembered);
  #position = 0;

  /** The number of changes so far. A reader saves it, and later passes it to `since`. */
  get position(): number {
    return this.#position;
  }

  add(row: number): void {
    this.#ring[this.#position++ % remembered] = row;
  }

  /**
   * Calls back with the row of each change since `position`; a row that changed twice comes twice.
   * @returns false, without a call, when there were more changes than the ring holds: every row may have changed.
   */
  since(position: number, visit: (row: number) => void): boolean {
    if (this.#position - position > remembered) return false;
    for (let at = position; at < this.#position; at++) visit(this.#ring[at % remembered] ?? -1);
    return true;
  }
}
