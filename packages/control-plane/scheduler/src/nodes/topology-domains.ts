/**
 * The values of one topology label as small numbers, one cell for each row: counting pods by zone is then an addition
 * into an array. A number, once given to a value, stays its number.
 */
import type { StringMap } from '@flotilla/api';

/** The row has no value of the label, or is no candidate. */
export const noDomain = -1;

export class TopologyDomains {
  readonly #label: string;
  readonly #numbers = new Map<string, number>();
  #of = new Int32Array(64).fill(noDomain);
  #labeled = 0;

  constructor(label: string) {
    this.#label = label;
  }

  /** Row → the number of its domain, or `noDomain`. Stale after the next node was added. */
  get of(): Int32Array {
    return this.#of;
  }

  /** Domains are numbered from 0 to below `size`. Some may have no node left. */
  get size(): number {
    return this.#numbers.size;
  }

  /** How many nodes have the label. */
  get labeled(): number {
    return this.#labeled;
  }

  /** Records the labels of a row's node; undefined for a row without a node. */
  set(row: number, labels: StringMap | undefined): void {
    if (row >= this.#of.length) {
      const longer = new Int32Array(Math.max(this.#of.length * 2, row + 1)).fill(noDomain);
      longer.set(this.#of);
      this.#of = longer;
    }
    const value = labels && Object.hasOwn(labels, this.#label) ? labels[this.#label] : undefined;
    const number = value === undefined ? noDomain : this.#numberOf(value);
    this.#labeled += Number(number !== noDomain) - Number(this.#of[row] !== noDomain);
    this.#of[row] = number;
  }

  #numberOf(value: string): number {
    const known = this.#numbers.get(value);
    if (known !== undefined) return known;
    const number = this.#numbers.size;
    this.#numbers.set(value, number);
    return number;
  }
}
