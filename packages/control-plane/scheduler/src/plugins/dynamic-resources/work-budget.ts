/**
 * Shares the allocator's work among the nodes, so that a claim with many combinations can't stall other pods. Every node
 * gets enough for an ordinary search, and an attempt has a reserve for a few long ones. Nodes whose search was cut short
 * because the reserve was spent are searched again in later attempts, a few at a time.
 */
import { createBoundedMap, memoizedWeakly, stringifyExactJson } from '@flotilla/base';
import { type Fit, type Needs, nodeWorkMax } from '../../nodes/device-table.ts';
import type { NodeTable } from '../../nodes/node-table.ts';

/** The work that every node gets, besides one step for each of its devices. */
const freeWork = 256;
/** The number of long searches in one attempt. */
const longSearchesMax = 3;

const serialized = memoizedWeakly((part: object) => ({ text: stringifyExactJson(part) }));

/** Returns a string that is equal for needs that the same nodes can meet in the same way. */
export function signatureOf({ pod, allocated, unallocated, backed }: Needs): string {
  return [
    ...allocated.map(({ name, allocation }) => `${name}@${JSON.stringify(allocation.nodeSelector)}`),
    ...unallocated.map(({ name, devices }) => name + serialized(devices).text),
    backed.length > 0 && serialized(pod.spec).text,
  ].join(' ');
}

export class WorkBudget {
  #reserve = 0;
  /** The rows whose search was cut short, for each signature. */
  readonly #shortened = createBoundedMap<string, Set<number>>(64);
  #hasShortened = false;

  beginAttempt(needs: Needs, nodes: NodeTable): void {
    this.#reserve = longSearchesMax * nodeWorkMax;
    const rows = this.#hasShortened ? this.#shortened.get(signatureOf(needs)) : undefined;
    for (const row of [...(rows ?? [])].slice(0, longSearchesMax)) {
      rows?.delete(row);
      nodes.changes.add(row);
    }
  }

  fit(needs: Needs, nodes: NodeTable, row: number): Fit {
    const node = nodes.node(row);
    const granted = Math.min(nodeWorkMax, this.#reserve);
    const work = { left: freeWork + nodes.devices.inventory.offerOn(node).size + granted };
    const fit = nodes.devices.fit(needs, node, work);
    this.#reserve -= Math.max(0, granted - Math.max(0, work.left));
    if (fit.outcome === 'exhausted' && granted < nodeWorkMax) {
      const signature = signatureOf(needs);
      this.#shortened.set(signature, (this.#shortened.get(signature) ?? new Set<number>()).add(row));
      this.#hasShortened = true;
    }
    return fit;
  }
}
