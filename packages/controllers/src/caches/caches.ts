/**
 * The caches that all controllers share: one list and one watch for each resource. They run as long as the process, so
 * the caches are already filled when a standby becomes the leader.
 */
import type { KubeObject } from '@flotilla/api';
import {
  type ApiClient,
  type ChangeHandlers,
  type Informer,
  type InformerOptions,
  type ResourceType,
  createInformerFactory,
  namespaceIndex,
  withoutManagedFields,
} from '@flotilla/api-client';
import { type TaskGroup, assert } from '@flotilla/base';

/** An index of objects by one of their values. The controller that needs an index defines it; a cache keeps it from its first use on. */
export interface Index<T extends KubeObject> {
  /** The name of the values, such as `node`. It identifies the index. */
  readonly name: string;
  readonly valuesOf: (object: T) => readonly string[];
}

/** The cached objects of one resource. They are shared and never changed, and have no `managedFields`. */
export interface Cache<T extends KubeObject> {
  /** The store revision that the cache has reached. */
  readonly revision: number;
  readonly hasSynced: boolean;
  /** @param key `namespace/name`, or `name` for cluster-scoped resources */
  get(key: string): T | undefined;
  list(): readonly T[];
  inNamespace(namespace: string | undefined): readonly T[];
  find(index: Index<T>, value: string): readonly T[];
  onChange(handlers: ChangeHandlers<T>): () => void;
}

export interface Caches {
  of<T extends KubeObject>(type: ResourceType<T>): Cache<T>;
  start(group: TaskGroup): void;
  /** Resolves once every cache shows the store as of that revision. */
  waitForRevision(revision: number, signal: AbortSignal): Promise<void>;
}

export type CacheOptions = Omit<InformerOptions<KubeObject>, 'indexers' | 'transform'>;

/** @param types the resources that controllers read. To ask for the cache of any other resource is a bug. */
export function createCaches(client: ApiClient, types: Iterable<ResourceType>, options: CacheOptions): Caches {
  const factory = createInformerFactory(client, options);
  const own = { transform: withoutManagedFields };
  const caches = new Map([...types].map((type) => [wordOf(type), cacheOver(factory.informer(type, own))]));

  return {
    of<T extends KubeObject>(type: ResourceType<T>) {
      const cache = caches.get(wordOf(type));
      assert(cache !== undefined, `a controller reads ${wordOf(type)} and does not say so`);
      // Each key belongs to one resource, so its type `T` is always the same.
      return cache as unknown as Cache<T>;
    },
    start: (group) => factory.start(group),
    waitForRevision: (revision, signal) => factory.waitForRevision(revision, signal),
  };
}

/** A unique name for a resource, such as `deployments.apps`. */
export function wordOf({ group, plural }: Pick<ResourceType, 'group' | 'plural'>): string {
  return group === '' ? plural : `${plural}.${group}`;
}

export function cacheOver<T extends KubeObject>(informer: Informer<T>): Cache<T> {
  const known = new Set<string>();
  return {
    get revision() {
      return informer.revision;
    },
    get hasSynced() {
      return informer.hasSynced();
    },
    get: (key) => informer.get(key),
    list: () => informer.list(),
    inNamespace: (namespace = '') => informer.byIndex(namespaceIndex, namespace),
    find({ name, valuesOf }, value) {
      if (!known.has(name)) informer.addIndexers({ [name]: valuesOf });
      known.add(name);
      return informer.byIndex(name, value);
    },
    onChange: (handlers) => informer.onChange(handlers),
  };
}
