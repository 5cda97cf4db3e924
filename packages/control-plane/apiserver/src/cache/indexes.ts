/**
 * Indexes cached objects by node, and watchers by namespace and then by name, node or label. A kubelet's list therefore
 * reads only one node's objects, and an event is offered only to the watchers that may select it.
 */
import type { LabelRequirements } from '@flotilla/api';
import type { CacheEvent } from './cache-event.ts';
import type { Version } from './version.ts';
import type { Watcher } from './watcher.ts';

/** The values that selectors require of the indexed fields. */
export interface IndexedValues {
  readonly name?: string | undefined;
  /** The required `spec.nodeName`. It is never the empty string, because unscheduled pods are not indexed. */
  readonly nodeName?: string | undefined;
  readonly labels?: LabelRequirements;
}

export function nodeNameField(version: Version | undefined): string | undefined {
  return version?.fields['spec.nodeName'] || undefined;
}

/** A map from each key to a set of values. Values that are added under the key `undefined` are ignored. */
export class MultiMap<T> {
  readonly #sets = new Map<string | undefined, Set<T>>();

  get(key: string | undefined): Iterable<T> {
    return this.#sets.get(key) ?? [];
  }

  add(key: string | undefined, value: T): void {
    if (key !== undefined) this.#sets.set(key, (this.#sets.get(key) ?? new Set<T>()).add(value));
  }

  delete(key: string | undefined, value: T): void {
    const set = this.#sets.get(key);
    if (set?.delete(value) && set.size === 0) this.#sets.delete(key);
  }

  count(key: string): number {
    return this.#sets.get(key)?.size ?? 0;
  }

  get isEmpty(): boolean {
    return this.#sets.size === 0;
  }
}

/** The watchers of one key prefix. Each watcher is in one of the indexes. */
interface Group {
  readonly all: Set<Watcher>;
  readonly byName: MultiMap<Watcher>;
  /** Watchers that no index can narrow are under the empty string. */
  readonly byNode: MultiMap<Watcher>;
  /** The keys are `LABEL=VALUE`. */
  readonly byLabel: MultiMap<Watcher>;
}

export class IndexedWatchers {
  readonly #kindPrefix: string;
  /** The keys are the prefix of the kind and those of its namespaces. */
  readonly #groups = new Map<string, Group>();

  constructor(kindPrefix: string) {
    this.#kindPrefix = kindPrefix;
  }

  /** Adds a watcher to the index. It is removed automatically when it ends. */
  add(watcher: Watcher, prefix: string, values: IndexedValues): void {
    const group = this.#groups.get(prefix) ?? {
      all: new Set(),
      byName: new MultiMap(),
      byNode: new MultiMap(),
      byLabel: new MultiMap(),
    };
    this.#groups.set(prefix, group);
    const { index, keys } = chooseIndex(group, values);
    group.all.add(watcher);
    for (const key of keys) index.add(key, watcher);
    watcher.onEnd(() => {
      for (const key of keys) index.delete(key, watcher);
      group.all.delete(watcher);
      if (group.all.size === 0) this.#groups.delete(prefix);
    });
  }

  offer(event: CacheEvent, key: string): void {
    if (this.#groups.size === 0) return;
    offerTo(this.#groups.get(this.#kindPrefix), event);
    const namespaceEnd = key.indexOf('/', this.#kindPrefix.length);
    if (namespaceEnd >= 0) offerTo(this.#groups.get(key.slice(0, namespaceEnd + 1)), event);
  }

  end(): void {
    for (const { all } of this.#groups.values()) for (const watcher of all) watcher.end();
  }
}

/**
 * Chooses where a watcher is found. Among its labels, it takes the one that the fewest watchers share: of a thousand
 * watchers of `app=web,instance=N`, only the first is found under `app=web`.
 */
function chooseIndex({ byName, byNode, byLabel }: Group, { name, nodeName, labels = [] }: IndexedValues) {
  if (name !== undefined) return { index: byName, keys: [name] };
  const choices = labels
    .filter(({ operator }) => operator === 'in')
    .map(({ key, values }) => [...values].map((value) => `${key}=${value}`))
    .map((keys) => ({ index: byLabel, keys, sharers: keys.reduce((sum, key) => sum + byLabel.count(key), 0) }));
  const [rarest] = choices.sort((a, b) => a.sharers - b.sharers);
  return rarest && nodeName === undefined ? rarest : { index: byNode, keys: [nodeName ?? ''] };
}

function offerTo(group: Group | undefined, event: CacheEvent): void {
  if (!group) return;
  const { byName, byNode, byLabel } = group;
  const { previous, current } = event;
  const [from, to] = [nodeNameField(previous), nodeNameField(current)];
  for (const watcher of byName.get((current ?? previous)?.fields['metadata.name'])) watcher.offer(event);
  for (const node of from === to ? ['', to] : ['', from, to]) {
    for (const watcher of byNode.get(node)) watcher.offer(event);
  }
  if (byLabel.isEmpty) return;
  // The set keeps a watcher that both versions lead to from getting the event twice.
  const found = new Set<Watcher>();
  for (const labels of [previous?.labels, current?.labels]) {
    for (const key in labels) for (const watcher of byLabel.get(`${key}=${labels[key]}`)) found.add(watcher);
  }
  for (const watcher of found) watcher.offer(event);
}
