/**
 * Holds the feasible nodes for one pod and their total scores. The arrays are reused across scheduling cycles, so their
 * content is valid only until the next call to `begin`.
 */
import type { Randomness } from '@flotilla/base';
import type { ReadyScorer } from './scorers.ts';

export class FeasibleNodes {
  /** The node table rows of the feasible nodes, in ascending order. */
  #rows = new Int32Array(0);
  /** The total score of each feasible node, in the same order as `#rows`. */
  #totals = new Float64Array(0);
  /** Scratch space for the scores from one plugin, in the same order as `#rows`. */
  #scores = new Float64Array(0);
  #count = 0;

  get rows(): Int32Array {
    return this.#rows.subarray(0, this.#count);
  }

  /**
   * Clears the list of feasible nodes for a new scheduling cycle, and grows the arrays if needed.
   * @param rowsEnd the maximum number of rows that will be added
   */
  begin(rowsEnd: number): void {
    this.#count = 0;
    if (this.#rows.length >= rowsEnd) return;
    this.#rows = new Int32Array(2 * rowsEnd);
    this.#totals = new Float64Array(2 * rowsEnd);
    this.#scores = new Float64Array(2 * rowsEnd);
  }

  enter(row: number, total: number): void {
    const at = this.#count++;
    this.#rows[at] = row;
    this.#totals[at] = total;
  }

  /**
   * Normalizes and weights one plugin's scores, and adds them to the totals.
   * @param write a callback that stores the raw score of `rows[i]` in `scores[i]`
   */
  add({ plugin, weight }: ReadyScorer, write: (rows: Int32Array, scores: Float64Array) => void): void {
    const scores = this.#scores.subarray(0, this.#count);
    const totals = this.#totals;
    write(this.rows, scores);
    plugin.normalizeScore?.(scores);
    for (let i = 0; i < scores.length; i++) totals[i] = (totals[i] ?? 0) + weight * (scores[i] ?? 0);
  }

  /**
   * Returns the node table row of the node with the highest total score, and excludes that row from later calls. Ties
   * are broken uniformly at random. Returns undefined if no row is left.
   */
  takeBest(randomness: Randomness): number | undefined {
    const totals = this.#totals.subarray(0, this.#count);
    // Reuse the `#scores` array for the indexes of the tied rows. Its content has already been added to the totals.
    const leaders = this.#scores;
    let highest = -Number.MAX_VALUE;
    let equals = 0;
    for (let i = 0; i < totals.length; i++) {
      const total = totals[i] ?? -Infinity;
      if (total > highest) {
        highest = total;
        equals = 0;
      }
      if (total === highest) leaders[equals++] = i;
    }
    if (equals === 0) return undefined;
    const best = leaders[drawBelow(equals, randomness)] ?? 0;
    totals[best] = -Infinity;
    return this.#rows[best];
  }
}

/** Returns a random integer from 0 to `count - 1`. */
export const drawBelow = (count: number, randomness: Randomness): number =>
  count === 1 ? 0 : Math.floor(randomness.next() * count);
