/**
 * Indexes cached objects by node, and watchers by name and node. Each kubelet lists and watches its own Node and its
 * own pods, and the indexes make the cost of that independent of the cluster's size: a list reads only one node's
 * objects, and an event is offered only to watchers that may match it.
 */
import type { CacheEvent } from './cache-event.ts';
import type { Version } from './version.ts';
import type { Watcher } from './watcher.ts';

/** The values that a field selector requires of the indexed fields. */
export interface IndexedValues {
  readonly name?: string | undefined;
  /** The required `spec.nodeName`. It is never the empty string, because unscheduled pods are not indexed. */
  readonly nodeName?: string | undefined;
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

  values(): readonly T[] {
    return [...this.#sets.values()].flatMap((set) => [...set]);
  }
}

export class IndexedWatchers {
  readonly #byName = new MultiMap<Watcher>();
  /**
   * Watchers by the node name that they select. Watchers that select neither an object name nor a node are stored under
   * the empty string.
   */
  readonly #byNode = new MultiMap<Watcher>();

  /** Adds a watcher to the index. It is removed automatically when it ends. */
  add(watcher: Watcher, { name, nodeName = '' }: IndexedValues): void {
    const [index, key] = name === undefined ? [this.#byNode, nodeName] : [this.#byName, name];
    index.add(key, watcher);
    watcher.onEnd(() => index.delete(key, watcher));
  }

  offer(event: CacheEvent): void {
    const { previous, current } = event;
    const [from, to] = [nodeNameField(previous), nodeNameField(current)];
    for (const watcher of this.#byName.get((current ?? previous)?.fields['metadata.name'])) watcher.offer(event);
    for (const node of from === to ? ['', to] : ['', from, to]) {
      for (const watcher of this.#byNode.get(node)) watcher.offer(event);
    }
  }

  end(): void {
    for (const watcher of [...this.#byName.values(), ...this.#byNode.values()]) watcher.end();
  }
}
