/**
 * Stores a score for each row of the node table, and finds the rows with the highest score without
 * scanning all rows. The scores are the leaves of a binary tree. Each position in the tree holds the highest score in
 * its subtree and the number of rows with that score:
 *
 *                  9 ×2
 *         9 ×1              9 ×1
 *     7 ×1    9 ×1      9 ×1    3 ×1        rows 0 to 3; the top rows are rows 1 and 2
 *
 * The tree is stored in arrays. The root is at position 1, and the children of position p are at 2p and 2p + 1.
 */
const root = 1;

export class Ranking {
  /** The number of leaves, which is a power of two. Row r is stored at position `capacity + r`. */
  readonly capacity: number;
  readonly #highest: Float64Array;
  readonly #equals: Int32Array;

  /**
   * Creates a ranking for `rows` rows. Every row starts with the score -Infinity, which excludes it from the ranking.
   */
  constructor(rows: number) {
    this.capacity = 2 ** Math.ceil(Math.log2(Math.max(1, rows)));
    this.#highest = new Float64Array(2 * this.capacity).fill(-Infinity);
    this.#equals = new Int32Array(2 * this.capacity);
  }

  /** The score of each row, indexed by row. */
  get scores(): Float64Array {
    return this.#highest.subarray(this.capacity);
  }

  /** The number of rows that are tied for the highest score. */
  get topCount(): number {
    return this.#equals[root] ?? 0;
  }

  /**
   * Returns one of the rows that are tied for the highest score.
   * @param index which of the tied rows to return, from 0 to `topCount - 1`, in row order
   */
  topRow(index: number): number {
    let place = root;
    let rest = index;
    while (place < this.capacity) {
      const onLeft = this.#having(2 * place, this.#highest[root] ?? 0);
      place = rest < onLeft ? 2 * place : 2 * place + 1;
      if (rest >= onLeft) rest -= onLeft;
    }
    return place - this.capacity;
  }

  set(row: number, score: number): void {
    const leaf = this.capacity + row;
    this.#highest[leaf] = score;
    this.#equals[leaf] = score === -Infinity ? 0 : 1;
    for (let place = leaf >> 1; place >= root; place >>= 1) {
      const highest = Math.max(this.#highest[2 * place] ?? 0, this.#highest[2 * place + 1] ?? 0);
      this.#highest[place] = highest;
      this.#equals[place] = this.#having(2 * place, highest) + this.#having(2 * place + 1, highest);
    }
  }

  /** Returns the number of rows with `score` in the subtree at `place`. The subtree must not contain a higher score. */
  #having(place: number, score: number): number {
    return this.#highest[place] === score ? (this.#equals[place] ?? 0) : 0;
  }
}
