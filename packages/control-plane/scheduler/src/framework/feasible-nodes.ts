/** The nodes that fit one pod, with their total scores. The memory is kept between cycles; its content is valid until the next `begin`. */
import type { Randomness } from '@flotilla/base';
import type { ReadyScorer } from './scorers.ts';

export class FeasibleNodes {
  /** The three arrays have the same order: the rows that fit, ascending, */
  #rows = new Int32Array(0);
  /** their total scores, */
  #totals = new Float64Array(0);
  /** and the scores of one plugin. */
  #scores = new Float64Array(0);
  #count = 0;

  get rows(): Int32Array {
    return this.#rows.subarray(0, this.#count);
  }

  /** Empties the contest. @param rowsEnd the most rows that may enter */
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

  /** Adds one plugin's scores to the totals. @param write puts the raw score of each row at the row's index */
  add({ plugin, weight }: ReadyScorer, write: (rows: Int32Array, scores: Float64Array) => void): void {
    const scores = this.#scores.subarray(0, this.#count);
    const totals = this.#totals;
    write(this.rows, scores);
    plugin.normalizeScore?.(scores);
    for (let i = 0; i < scores.length; i++) totals[i] = (totals[i] ?? 0) + weight * (scores[i] ?? 0);
  }

  /** Takes the row with the highest total out of the contest; among equals each has the same chance. */
  takeBest(randomness: Randomness): number | undefined {
    const totals = this.#totals.subarray(0, this.#count);
    // The scores of the last plugin are in the totals by now, so their array is free.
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

/** A whole number from 0 to below `count`. */
export const drawBelow = (count: number, randomness: Randomness): number =>
  count === 1 ? 0 : Math.floor(randomness.next() * count);
