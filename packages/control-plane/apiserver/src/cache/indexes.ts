/**
 * Each kubelet lists and watches its own Node and its own pods. These indexes keep the cost of that independent of the
 * size of the cluster: a list reads only one node's objects, and an event is offered only to watchers that may want it.
 */
import type { CacheEvent } from './cache-event.ts';
import type { Version } from './version.ts';
import type { Watcher } from './watcher.ts';

/** The values that a field selector requires of the indexed fields. */
export interface IndexedValues {
  readonly name?: string | undefined;
  /** Never empty: unscheduled pods are not indexed. */
  readonly nodeName?: string | undefined;
}

export function nodeNameField(version: Version | undefined): string | undefined {
  return version?.fields['spec.nodeName'] || undefined;
}

/** Sets by key. Nothing is kept under the key `undefined`. */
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
  /** Those that require neither a name nor a node are under the empty key. */
  readonly #byNode = new MultiMap<Watcher>();

  /** The watcher stays until it ends. */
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
