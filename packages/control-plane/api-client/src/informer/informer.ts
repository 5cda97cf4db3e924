/**
 * An informer: a local cache of a collection, filled by a reflector, with handlers that are notified after each change.
 *
 * Guarantees:
 * - The cached states of an object are a subsequence of its actual states, and the latest state eventually arrives.
 * - Handlers run synchronously, in order. A handler that is registered later first receives `added` for every cached
 *   object.
 * - A deletion that is found by a relist is reported with `finalStateUnknown` and the last known state. If a name
 *   reappears with a different uid, that is reported as a deletion followed by an addition.
 *
 * There is no ordering across kinds, and intermediate states may be skipped.
 *
 * A handler must not throw, and must not mutate an object. It should enqueue a key and return.
 */
import type { KubeObject } from '@flotilla/api';
import {
  type Clock,
  type Randomness,
  type TaskGroup,
  silentLogger,
  systemClock,
  systemRandomness,
} from '@flotilla/base';
import type { LogSink } from '../log-sink.ts';
import type { ApiClient, InNamespace, ResourceType } from '../client/client.ts';
import { type Indexers, type ReadonlyIndexer, createIndexer } from './indexer.ts';
import { keyOf, parseResourceVersion } from '../client/keys.ts';
import { createReflector } from './reflector.ts';
import type { ObjectList, ReadHints, Selectors, WatchEvent } from '../transport/transport.ts';

export interface ChangeHandlers<T extends KubeObject> {
  added?(object: T): void;
  updated?(old: T, object: T): void;
  /**
   * Called when an object is deleted. If `finalStateUnknown` is true, the deletion was found by a relist and `object`
   * may be stale.
   */
  deleted?(object: T, options: { readonly finalStateUnknown: boolean }): void;
  /**
   * Called after a relist, once the differences from the cache have been reported. An object that was both created and
   * deleted while the watch was down is never reported.
   */
  relisted?(): void;
}

export interface InformerOptions<T extends KubeObject> extends Selectors, InNamespace {
  readonly indexers?: Indexers<T> | undefined;
  /** Trims an object before it is cached, to save memory. It must keep the name, uid and resourceVersion. */
  readonly transform?: ((object: T) => T) | undefined;
  readonly hints?: ReadHints | undefined;
  /** Called after each failed list or watch, before it is retried. */
  readonly onFailure?: ((error: unknown) => void) | undefined;
  /**
   * Returns true if a list or watch failed because the collection is gone. The cache is then empty and synced, and the
   * list is retried without a warning. @internal
   */
  readonly isCollectionGone?: ((error: unknown, signal: AbortSignal) => Promise<boolean>) | undefined;
  readonly clock?: Clock;
  readonly randomness?: Randomness;
  readonly logger?: LogSink;
}

export interface Informer<T extends KubeObject> extends ReadonlyIndexer<T> {
  readonly type: ResourceType<T>;
  /** Adds indexes, at any time. An existing index of the same name is kept. */
  addIndexers(indexers: Indexers<T>): void;
  /** Starts to list and watch, as a task of the group. Call it only once. */
  start(group: TaskGroup): void;
  /** Returns true once the initial list has been delivered to the handlers. */
  hasSynced(): boolean;
  /** Resolves when `hasSynced` becomes true. Rejects if the signal is aborted first. */
  waitForSync(signal: AbortSignal): Promise<void>;
  /** The store revision that the cache has reached; 0 before the first list. */
  readonly revision: number;
  /**
   * Resolves once the cache contains all changes up to the given store revision. This works even if the watched
   * collection is idle.
   */
  waitForRevision(revision: number, signal: AbortSignal): Promise<void>;
  /** Resolves once `condition` holds, which is checked after each event. Rejects if the signal is aborted first. */
  waitUntil(condition: () => boolean, signal: AbortSignal): Promise<void>;
  /**
   * Registers handlers that are called when the cache changes.
   * @returns a function that unregisters the handlers
   */
  onChange(handlers: ChangeHandlers<T>): () => void;
}

/**
 * An informer transform that strips `managedFields`, which make up about half the size of an object. If an update omits
 * `managedFields`, the server keeps the stored value.
 */
export function withoutManagedFields<T extends KubeObject>(object: T): T {
  if (object.metadata.managedFields === undefined) return object;
  const { managedFields: _, ...metadata } = object.metadata;
  return { ...object, metadata };
}

// oxlint-disable-next-line max-lines-per-function -- one cache and its revision, which every part reads
export function createInformer<T extends KubeObject>(
  client: ApiClient,
  type: ResourceType<T>,
  options: InformerOptions<T> = {},
): Informer<T> {
  const {
    clock = systemClock,
    randomness = systemRandomness,
    logger = silentLogger,
    indexers = {},
    transform = (object: T): T => object,
    ...scope
  } = options;
  const cache = createIndexer(indexers);
  const handlers = new Set<ChangeHandlers<T>>();
  const waiters = new Set<() => void>();
  let synced = false;
  let revision = 0;

  const put = (object: T): void => {
    const key = keyOf(object);
    const before = cache.get(key);
    if (before && before.metadata.uid !== object.metadata.uid) remove(before, { finalStateUnknown: true });
    const old = cache.put(object, key);
    if (old?.metadata.resourceVersion === object.metadata.resourceVersion) return;
    for (const handler of handlers) {
      if (old) handler.updated?.(old, object);
      else handler.added?.(object);
    }
  };
  const remove = (object: T, how: { readonly finalStateUnknown: boolean }): void => {
    if (!cache.remove(keyOf(object))) return;
    for (const handler of handlers) handler.deleted?.(object, how);
  };
  const reached = (resourceVersion: string | undefined): void => {
    revision = parseResourceVersion(resourceVersion);
    for (const wake of waiters) wake();
  };

  const replace = ({ items, resourceVersion }: ObjectList<T>): void => {
    const listed = new Set(cache.size === 0 ? [] : items.map(keyOf));
    for (const object of cache.list()) {
      if (!listed.has(keyOf(object))) remove(object, { finalStateUnknown: true });
    }
    for (const object of items) put(object);
    const wasSynced = synced;
    synced = true;
    reached(resourceVersion);
    if (wasSynced) for (const handler of handlers) handler.relisted?.();
  };
  const apply = ({ type: change, object }: WatchEvent<T>): void => {
    switch (change) {
      case 'ADDED':
      case 'MODIFIED':
        put(object);
        break;
      case 'DELETED':
        remove(object, { finalStateUnknown: false });
        break;
      case 'BOOKMARK':
        break;
    }
    reached(object.metadata.resourceVersion);
  };

  const reflector = createReflector({
    ...scope,
    resource: client.resource(type),
    transform,
    sink: { replace, apply, size: () => cache.size },
    clock,
    randomness,
    logger,
  });

  const until = (condition: () => boolean, signal: AbortSignal): Promise<void> =>
    new Promise((resolve, reject) => {
      const leave = (): void => {
        waiters.delete(check);
        signal.removeEventListener('abort', abort);
      };
      const abort = (): void => {
        leave();
        reject(new Error(`aborted while waiting for the ${type.plural} cache to sync`, { cause: signal.reason }));
      };
      const check = (): void => {
        if (!condition()) return;
        leave();
        resolve();
      };
      if (signal.aborted) return abort();
      waiters.add(check);
      signal.addEventListener('abort', abort, { once: true });
      check();
    });

  return {
    type,
    addIndexers: (further) => cache.addIndexers(further),
    get size() {
      return cache.size;
    },
    get: (key) => cache.get(key),
    list: () => cache.list(),
    byIndex: (index, value) => cache.byIndex(index, value),
    countByIndex: (index, value) => cache.countByIndex(index, value),
    indexValues: (index) => cache.indexValues(index),
    start: (group) => group.run(`informer of ${type.plural}`, (signal) => reflector.run(signal)),
    hasSynced: () => synced,
    waitForSync: (signal) => until(() => synced, signal),
    get revision() {
      return revision;
    },
    async waitForRevision(wanted, signal) {
      if (revision < wanted) reflector.catchUp(wanted);
      await until(() => synced && revision >= wanted, signal);
    },
    waitUntil: until,
    onChange(added) {
      handlers.add(added);
      for (const object of cache.list()) added.added?.(object);
      return () => handlers.delete(added);
    },
  };
}
