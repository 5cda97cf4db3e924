/**
 * Stores the allocatable and requested amounts of all nodes, with one column for each resource and one cell for each
 * row of the node table. A request is counted only on a node that offers the resource. Only nodes create columns,
 * because a pod can request arbitrarily many resource names.
 */
import type { ResourceList } from '@flotilla/api';
import { type PodRequests, toColumnAmount } from './pod-requests.ts';

/**
 * The amounts of one resource on all nodes, indexed by row. CPU is in millicores and all other resources are in whole
 * units.
 */
export interface ResourceColumn {
  readonly allocatable: Float64Array;
  readonly requested: Float64Array;
  /**
   * The requested amounts that scoring uses. Unlike `requested`, they include defaults for containers without requests.
   */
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

  /** Returns the column for a resource, or undefined if no node has ever offered the resource. */
  get(resource: string): ResourceColumn | undefined {
    return this.#columns.get(resource);
  }

  /**
   * Grows the columns, if needed, so that they include `row`. Growing invalidates the columns that `get` returned
   * earlier.
   */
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

  /** Sets the allocatable resources of a row. The caller must call `recount` for the row afterwards. */
  setAllocatable(row: number, allocatable: ResourceList): void {
    for (const column of this.#columns.values()) column.allocatable[row] = 0;
    for (const [resource, quantity] of Object.entries(allocatable)) {
      this.#column(resource).allocatable[row] = toColumnAmount(resource, quantity);
    }
  }

  /**
   * Adds a pod's requests to a row (`sign` is 1) or subtracts them (`sign` is -1).
   * @returns false if a sum had exceeded the safe integer range and lost precision, which only `recount` can repair
   */
  count(row: number, { requests, scoringRequests }: PodRequests, sign: 1 | -1): boolean {
    let wasExact = true;
    for (const [resource, scored] of scoringRequests) {
      const column = this.#columns.get(resource);
      if (!column || column.allocatable[row] === 0) continue;
      const { requested, scoring } = column;
      // It is enough to check `scoring` for lost precision, because it is never smaller than `requested`.
      wasExact &&= Number.isSafeInteger(scoring[row]);
      requested[row] = (requested[row] ?? 0) + sign * (requests.get(resource) ?? 0);
      scoring[row] = (scoring[row] ?? 0) + sign * scored;
    }
    return wasExact;
  }

  /** Recomputes a row's requested amounts from the pods on the node. */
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
