/**
 * A score for each row, and the rows with the highest one, found without a look at all rows. The scores are the leaves of a binary
 * tree. Each place of the tree holds the highest score below it, and how many rows have that score:
 *
 *                  9 ×2
 *         9 ×1              9 ×1
 *     7 ×1    9 ×1      9 ×1    3 ×1        rows 0 to 3; the leaders are rows 1 and 2
 *
 * The root is place 1; the places below place p are 2p and 2p + 1.
 */
const root = 1;

export class Ranking {
  /** A power of two. Row r is place `capacity + r`. */
  readonly capacity: number;
  readonly #highest: Float64Array;
  readonly #equals: Int32Array;

  /** All rows begin with the score -Infinity, which takes a row out of the ranking. */
  constructor(rows: number) {
    this.capacity = 2 ** Math.ceil(Math.log2(Math.max(1, rows)));
    this.#highest = new Float64Array(2 * this.capacity).fill(-Infinity);
    this.#equals = new Int32Array(2 * this.capacity);
  }

  /** Row → its score. */
  get scores(): Float64Array {
    return this.#highest.subarray(this.capacity);
  }

  /** How many rows have the highest score. */
  get leaders(): number {
    return this.#equals[root] ?? 0;
  }

  /** One of the rows with the highest score. @param index from 0 to below `leaders`, in the order of rows */
  leader(index: number): number {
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

  /** How many rows below a place have the score. No row there may have a higher one. */
  #having(place: number, score: number): number {
    return this.#highest[place] === score ? (this.#equals[place] ?? 0) : 0;
  }
}
