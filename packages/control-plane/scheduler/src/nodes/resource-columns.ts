/**
 * The resources that nodes offer and their pods request: one column for each resource, with one cell for each row of the node table.
 * A request counts only on a node that offers the resource. A pod may name any number of resources, and must not make columns.
 */
import type { ResourceList } from '@flotilla/api';
import { type PodRequests, toColumnAmount } from './pod-requests.ts';

/** One resource across all nodes: CPU in millicores, everything else in whole units. */
export interface ResourceColumn {
  readonly allocatable: Float64Array;
  readonly requested: Float64Array;
  /** Like `requested`, with default amounts for containers that request none. */
  readonly scoring: Float64Array;
}

function longer(old: Float64Array, rows: number): Float64Array {
  const made = new Float64Array(rows);
  made.set(old);
  return made;
}

export class ResourceColumns {
  readonly #columns = new Map<string, ResourceColumn>();
  #rows = 64;

  /** The column of a resource; undefined when no node has offered it. */
  get(resource: string): ResourceColumn | undefined {
    return this.#columns.get(resource);
  }

  /** Makes room for a row. Columns that were given out before are stale afterwards. */
  reserve(row: number): void {
    if (row < this.#rows) return;
    this.#rows = Math.max(this.#rows * 2, row + 1);
    for (const [resource, { allocatable, requested, scoring }] of this.#columns) {
      this.#columns.set(resource, {
        allocatable: longer(allocatable, this.#rows),
        requested: longer(requested, this.#rows),
        scoring: longer(scoring, this.#rows),
      });
    }
  }

  /** The row needs a `recount` afterwards. */
  setAllocatable(row: number, allocatable: ResourceList): void {
    for (const column of this.#columns.values()) column.allocatable[row] = 0;
    for (const [resource, quantity] of Object.entries(allocatable)) {
      this.#column(resource).allocatable[row] = toColumnAmount(resource, quantity);
    }
  }

  /**
   * Adds what a pod asks for to a row, or takes it away.
   * @returns false when a sum was too large to be exact. Such a sum has lost precision, and only `recount` repairs it.
   */
  count(row: number, { requests, scoringRequests }: PodRequests, sign: 1 | -1): boolean {
    let wasExact = true;
    for (const [resource, scored] of scoringRequests) {
      const column = this.#columns.get(resource);
      if (!column || column.allocatable[row] === 0) continue;
      const { requested, scoring } = column;
      // The assumed amounts only add to the true ones, so `scoring` has the larger sum.
      wasExact &&= Number.isSafeInteger(scoring[row]);
      requested[row] = (requested[row] ?? 0) + sign * (requests.get(resource) ?? 0);
      scoring[row] = (scoring[row] ?? 0) + sign * scored;
    }
    return wasExact;
  }

  /** Makes the sums of a row anew from its pods. */
  recount(row: number, pods: Iterable<{ readonly requests: PodRequests }>): void {
    for (const { requested, scoring } of this.#columns.values()) {
      requested[row] = 0;
      scoring[row] = 0;
    }
    for (const { requests } of pods) this.count(row, requests, 1);
  }

  clear(row: number): void {
    for (const column of this.#columns.values()) {
      column.allocatable[row] = 0;
      column.requested[row] = 0;
      column.scoring[row] = 0;
    }
  }

  #column(resource: string): ResourceColumn {
    const known = this.#columns.get(resource);
    if (known) return known;
    const column = {
      allocatable: new Float64Array(this.#rows),
      requested: new Float64Array(this.#rows),
      scoring: new Float64Array(this.#rows),
    };
    this.#columns.set(resource, column);
    return column;
  }
}
