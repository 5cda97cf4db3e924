/**
 * How many pods of a selection are on each node, kept up as pods come and go: "the other pods of this service, by node"
 * costs a scan of all pods once, and an addition for each change afterwards.
 */
import { type LabelRequirements, type Pod, matchesLabels } from '@flotilla/api';
import { createBoundedMap } from '@flotilla/base';
import { type PodsByRow, RowCounts } from './row-counts.ts';
import { SelectorIndex } from './selector-index.ts';

export interface PodSelection {
  /** The same for equal selections, different for others. */
  readonly key: string;
  /** Pods of these namespaces; undefined for all. */
  readonly namespaces: ReadonlySet<string> | undefined;
  readonly selector: LabelRequirements;
  /** Whether pods count that are being deleted. */
  readonly countsTerminating: boolean;
}

/** A pod on its row. */
export interface PlacedPod {
  readonly pod: Pod;
  readonly row: number;
}

interface Counted extends PodSelection {
  readonly byRow: RowCounts;
}

/** Selections whose counts are kept; the one that was not asked for longest goes first. */
const keptSelections = 4096;

export function selects({ namespaces, selector, countsTerminating }: PodSelection, { metadata }: Pod): boolean {
  return (
    (countsTerminating || metadata.deletionTimestamp === undefined) &&
    namespaces?.has(metadata.namespace ?? '') !== false &&
    matchesLabels(selector, metadata.labels)
  );
}

function add(counts: Map<string, number>, key: string, amount: 1 | -1): void {
  const count = (counts.get(key) ?? 0) + amount;
  if (count === 0) counts.delete(key);
  else counts.set(key, count);
}

export class PodCounts {
  readonly #index = new SelectorIndex<Counted>();
  readonly #counted = createBoundedMap<string, Counted>(keptSelections, (dropped) => this.#index.delete(dropped));
  /** `key=value` → how many placed pods have that label. */
  readonly #labelled = new Map<string, number>();

  /** Row → how many selected pods it has. Live: valid until the next pod is placed or removed. */
  of(selection: PodSelection, placed: Iterable<PlacedPod>): PodsByRow {
    const known = this.#counted.get(selection.key);
    if (known) return known.byRow;
    const counted: Counted = { ...selection, byRow: new RowCounts() };
    if (this.#maySelectAny(selection)) {
      for (const { pod, row } of placed) if (selects(selection, pod)) counted.byRow.add(row, 1);
    }
    this.#counted.set(selection.key, counted);
    this.#index.add(counted);
    return counted.byRow;
  }

  /** Takes notice of a pod that was placed, or removed. */
  count({ pod, row }: PlacedPod, amount: 1 | -1): void {
    for (const [key, value] of Object.entries(pod.metadata.labels ?? {}))
      add(this.#labelled, `${key}=${value}`, amount);
    this.#index.candidates(pod.metadata.labels, (counted) => {
      if (selects(counted, pod)) counted.byRow.add(row, amount);
    });
  }

  /** The selector of a new ReplicaSet asks for a label that no placed pod has, and so needs no scan. */
  #maySelectAny({ selector }: PodSelection): boolean {
    return selector.every(
      ({ key, operator, values }) =>
        operator !== 'in' || [...values].some((value) => this.#labelled.has(`${key}=${value}`)),
    );
  }
}
