/**
 * Counts the pods of a selection on each node, and updates the counts as pods come and go. A new selection costs one
 * scan of the pods with its rarest label or of its namespaces, and then one addition for each change.
 */
import { type LabelRequirements, type Pod, matchesLabels } from '@flotilla/api';
import { nameKey } from '@flotilla/api-client';
import { listPodClaims } from '../volumes/pod-claims.ts';
import { type PodsByRow, RowCounts } from './row-counts.ts';
import { SelectorIndex } from './selector-index.ts';
import { createSmallKeyCache } from './small-key-cache.ts';

export interface PodSelection {
  /** A key that is equal exactly for equal selections. */
  readonly key: string;
  /** Pods of these namespaces; undefined for all. */
  readonly namespaces: ReadonlySet<string> | undefined;
  readonly selector: LabelRequirements;
  /** Whether pods that are being deleted are counted. */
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

/** The most selections whose counts are kept. The least recently used one is dropped first. */
const keptSelections = 4096;

export function selectsPod({ namespaces, selector, countsTerminating }: PodSelection, { metadata }: Pod): boolean {
  return (
    (countsTerminating || metadata.deletionTimestamp === undefined) &&
    namespaces?.has(metadata.namespace ?? '') !== false &&
    matchesLabels(selector, metadata.labels)
  );
}

export class PodCounts {
  readonly #index = new SelectorIndex<Counted>();
  readonly #counted = createSmallKeyCache<Counted>(keptSelections, (dropped) => this.#index.delete(dropped));
  /** `key=value` → the placed pods with that label. A key without `=` is a namespace, and leads to its placed pods. */
  readonly #labeled = new Map<string, Set<PlacedPod>>();

  /** Row → how many selected pods it has. Live: valid until the next pod is placed or removed. */
  of(selection: PodSelection, placed: Iterable<PlacedPod>): PodsByRow {
    const known = this.#counted.get(selection.key);
    if (known) return known.byRow;
    const counted: Counted = { ...selection, byRow: new RowCounts() };
    for (const some of this.#candidates(selection) ?? [placed]) {
      for (const { pod, row } of some) if (selectsPod(selection, pod)) counted.byRow.add(row, 1);
    }
    this.#index.add(counted);
    this.#counted.set(selection.key, counted);
    return counted.byRow;
  }

  /** Counts a pod that was placed, or removed. */
  count(placed: PlacedPod, amount: 1 | -1): void {
    const { pod, row } = placed;
    const { namespace = '', labels } = pod.metadata;
    const file = (label: string): void => {
      const others = this.#labeled.get(label) ?? new Set();
      if (amount === 1) this.#labeled.set(label, others.add(placed));
      else if (others.delete(placed) && others.size === 0) this.#labeled.delete(label);
    };
    file(namespace);
    for (const key in labels) file(`${key}=${labels[key]}`);
    this.#index.candidates(pod, (counted) => {
      if (selectsPod(counted, pod)) counted.byRow.add(row, amount);
    });
  }

  /** The pods of the selection's namespaces, or those that meet its narrowest `in` requirement if they are fewer; undefined for all. */
  #candidates({ namespaces, selector }: PodSelection): readonly ReadonlySet<PlacedPod>[] | undefined {
    const choices = selector
      .filter(({ operator }) => operator === 'in')
      .map(({ key, values }) => [...values].map((value) => `${key}=${value}`));
    if (namespaces) choices.push([...namespaces]);
    return choices
      .map((labels) => labels.flatMap((label) => this.#labeled.get(label) ?? []))
      .map((sets) => ({ sets, pods: sets.reduce((sum, { size }) => sum + size, 0) }))
      .sort((a, b) => a.pods - b.pods)[0]?.sets;
  }
}

/** Counts by key. A key whose count is back at 0 takes no memory. */
class Tally {
  readonly #counts = new Map<string, number>();

  add(key: string, amount: 1 | -1): void {
    const count = (this.#counts.get(key) ?? 0) + amount;
    if (count === 0) this.#counts.delete(key);
    else this.#counts.set(key, count);
  }

  has(key: string): boolean {
    return this.#counts.has(key);
  }
}

/** The claims that placed pods use. A search for victims asks about a claim once for each node, and must not scan all pods. */
export class UsedClaims {
  readonly #users = new Tally();

  /** Counts the claims of a pod that was placed, or removed. */
  count(pod: Pod, amount: 1 | -1): void {
    if (!pod.spec.volumes) return;
    for (const { name } of listPodClaims(pod))
      this.#users.add(nameKey({ namespace: pod.metadata.namespace, name }), amount);
  }

  /** @param key the claim's `namespace/name` */
  isUsed(key: string): boolean {
    return this.#users.has(key);
  }
}
