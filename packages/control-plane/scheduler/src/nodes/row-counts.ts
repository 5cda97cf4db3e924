/**
 * Stores sparse per-node counts of matching pods. Only rows with at least one such pod are stored, in two parallel
 * arrays, because every scheduling cycle iterates over them.
 */
import { noDomain } from './topology-domains.ts';

export interface PodsByRow {
  /** The node table rows of the nodes that have at least one counted pod, in no particular order. */
  readonly rows: readonly number[];
  /** The number of counted pods on each node, in the same order as `rows`. */
  readonly pods: readonly number[];
}

export class RowCounts implements PodsByRow {
  readonly rows: number[] = [];
  readonly pods: number[] = [];
  readonly #indexOf = new Map<number, number>();

  add(row: number, amount: 1 | -1): void {
    const index = this.#indexOf.get(row) ?? this.rows.length;
    const pods = (this.pods[index] ?? 0) + amount;
    if (pods > 0) return this.#put(index, row, pods);
    // The row's count dropped to 0, so remove its entry by moving the last entry into its position.
    this.#put(index, this.rows.at(-1) ?? row, this.pods.at(-1) ?? 0);
    this.rows.pop();
    this.pods.pop();
    this.#indexOf.delete(row);
  }

  #put(index: number, row: number, pods: number): void {
    this.rows[index] = row;
    this.pods[index] = pods;
    this.#indexOf.set(row, index);
  }
}

export interface DomainSum {
  /**
   * The topology domain of each node, indexed by node table row. Pods on a node whose domain is `noDomain` are ignored.
   */
  readonly of: Int32Array;
  /** The amount that each pod adds to the sum of its domain. Default: 1. */
  readonly weight?: number;
}

/**
 * Adds per-node pod counts to `sums`, which is indexed by topology domain.
 * @returns `sums`
 */
export function addByDomain(
  sums: Float64Array,
  { rows, pods }: PodsByRow,
  { of, weight = 1 }: DomainSum,
): Float64Array {
  for (let i = 0; i < rows.length; i++) {
    const domain = of[rows[i] ?? -1] ?? noDomain;
    if (domain !== noDomain) sums[domain] = (sums[domain] ?? 0) + weight * (pods[i] ?? 0);
  }
  return sums;
}
