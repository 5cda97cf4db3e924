/**
 * Counts the pods that match a label selection on each node, and updates the counts as pods are added and removed. A
 * new selection needs one scan, of either the pods with its rarest label or the pods in its namespaces. After that,
 * each pod change needs only one addition.
 */
import { type LabelRequirements, type Pod, matchesLabels } from '@flotilla/api';
import { nameKey } from '@flotilla/api-client';
import { listPodClaims } from '../volumes/pod-claims.ts';
import { type PodsByRow, RowCounts } from './row-counts.ts';
import { SelectorIndex } from './selector-index.ts';
import { createSmallKeyCache } from './small-key-cache.ts';

export interface PodSelection {
  /** A cache key. Two selections have the same key if and only if they are equal. */
  readonly key: string;
  /** The namespaces whose pods are selected, or undefined for all namespaces. */
  readonly namespaces: ReadonlySet<string> | undefined;
  readonly selector: LabelRequirements;
  /** Whether pods that are being deleted are counted. */
  readonly countsTerminating: boolean;
}

/** A pod and the node table row of the node that it is placed on. */
export interface PlacedPod {
  readonly pod: Pod;
  readonly row: number;
}

interface Counted extends PodSelection {
  readonly byRow: RowCounts;
}

/**
 * The maximum number of `PodSelection`s (a label selector plus namespaces) whose pod counts are cached. The least
 * recently used one is evicted first.
 */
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
  /**
   * Maps a label, written `key=value`, to the placed pods that have the label. It also maps a namespace name (which
   * never contains `=`) to the placed pods in that namespace.
   */
  readonly #labeled = new Map<string, Set<PlacedPod>>();

  /**
   * Returns the number of pods that match `selection` on each node, indexed by node table row. The result is not a
   * copy, so it is valid only until the next pod is placed or removed.
   */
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

  /** Updates the counts for a pod that was placed (`amount` is 1) or removed (`amount` is -1). */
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

  /**
   * Returns the smallest known superset of the pods that match a selection: either the pods in its namespaces or the
   * pods that satisfy one of its `in` requirements. Returns undefined if all pods must be scanned.
   */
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

/** Keeps a counter for each key. A key is deleted when its counter returns to 0. */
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

/**
 * Tracks which PersistentVolumeClaims are used by placed pods. Preemption checks a claim once for each node, so the
 * lookup must not scan all pods.
 */
export class UsedClaims {
  readonly #users = new Tally();

  /** Updates the use counts of the PVCs of a pod that was placed (`amount` is 1) or removed (`amount` is -1). */
  count(pod: Pod, amount: 1 | -1): void {
    if (!pod.spec.volumes) return;
    for (const { name } of listPodClaims(pod))
      this.#users.add(nameKey({ namespace: pod.metadata.namespace, name }), amount);
  }

  /**
   * Returns true if any placed pod uses the PVC.
   * @param key the PVC's `namespace/name`
   */
  isUsed(key: string): boolean {
    return this.#users.has(key);
  }
}
