/**
 * Assigns a small integer to each value (domain) of one topology label, and stores the domain number of each node. Pods
 * can then be counted per zone in a plain array. A value's number never changes.
 */
import type { StringMap } from '@flotilla/api';

/** The domain number of a row whose node lacks the topology label, or that has no Node object. */
export const noDomain = -1;

export class TopologyDomains {
  readonly #label: string;
  readonly #numbers = new Map<string, number>();
  #of = new Int32Array(64).fill(noDomain);
  #labeled = 0;

  constructor(label: string) {
    this.#label = label;
  }

  /**
   * The domain number of each node, or `noDomain`, indexed by node table row. The array may be replaced when a node is
   * added, so do not keep it.
   */
  get of(): Int32Array {
    return this.#of;
  }

  /**
   * The number of domains, which are numbered from 0 to `size - 1`. It includes domains whose nodes have all been
   * removed.
   */
  get size(): number {
    return this.#numbers.size;
  }

  /** The number of nodes that have the topology label. */
  get labeled(): number {
    return this.#labeled;
  }

  /** Updates the domain of a row from its node's labels. Pass undefined if the row has no node. */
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
