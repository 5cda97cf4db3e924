/** How many pods of some sort each row has. Only rows with such a pod are listed, in two arrays: every cycle runs through the list. */
import { noDomain } from './topology-domains.ts';

export interface PodsByRow {
  /** The rows that have such a pod, in no order. */
  readonly rows: readonly number[];
  /** How many pods each of `rows` has. */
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
    // The last entry fills the gap.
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
  /** Row → its domain; the pods of a row with `noDomain` are left out. */
  readonly of: Int32Array;
  /** The amount that one pod adds. Default: 1. */
  readonly weight?: number;
}

/** Adds the pods to the sums of their domains. @returns `sums` */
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
