/**
 * Keeps a cache for every resource that the API server serves and that can be deleted: built-in kinds, custom resources
 * and the resources of aggregated API servers. Discovery is refreshed every 30 seconds, and immediately when a CRD or
 * an APIService changes.
 *
 * A resource can be unreadable, for example because its conversion webhook fails or its aggregated server is down. Its
 * cache then stays empty or stale, and no controller waits for it. A controller that finds an object missing from one
 * of these caches must therefore confirm that with the API server before acting.
 */
import { setMaxListeners } from 'node:events';
import { type KubeObject, parseApiVersion } from '@flotilla/api';
import {
  type ApiClient,
  type ServedResource,
  createInformer,
  discoverResources,
  isUnreachable,
  withoutManagedFields,
} from '@flotilla/api-client';
import {
  type Clock,
  type TaskGroup,
  createTaskGroup,
  errorMessageOf,
  unlessAborted,
  repeat,
  Wakeup,
} from '@flotilla/base';
import { type Cache, type CacheOptions, type Caches, cacheOver, readHints, qualifiedResourceName } from './caches.ts';

/** A resource together with its cache. */
export interface CachedResource {
  readonly type: ServedResource;
  readonly cache: Cache<KubeObject>;
}

/**
 * A listener that is called for each resource that the API server serves. It may return a clean-up function, which is
 * called when the resource is no longer served. The listener must not keep a reference to that function, because the
 * function would keep the resource's cache in memory after its CustomResourceDefinition is deleted.
 */
type ServedListener = (resource: CachedResource) => (() => void) | undefined;

export interface EveryResource {
  /** The cached resources, keyed by `plural.group`, in discovery order. */
  readonly all: ReadonlyMap<string, CachedResource>;
  /**
   * Calls the listener for each resource: at once for known resources, later for new ones.
   * @returns a function that unregisters the listener, and runs any clean-up functions that the listener returned and
   *   that have not run yet
   */
  onServed(listener: ServedListener): () => void;
  start(group: TaskGroup): void;
  /**
   * Resolves once the first discovery has completed and every readable cache has caught up to the given store revision.
   */
  waitForRevision(revision: number, signal: AbortSignal): Promise<void>;
}

/**
 * Returns the cached resource that serves a kind, or undefined if there is none. Only the group of `apiVersion` is
 * compared, not the version.
 */
export function resourceOfKind(
  { all }: EveryResource,
  { apiVersion = '', kind }: { readonly apiVersion?: string | undefined; readonly kind: string },
): CachedResource | undefined {
  const { group } = parseApiVersion(apiVersion);
  for (const resource of all.values())
    if (resource.type.kind === kind && resource.type.group === group) return resource;
  return undefined;
}

const refreshMs = 30_000;
const settleMs = 1000;
/**
 * Maximum time, in milliseconds, that a new leader waits for the caches of all resources to sync. The wait is limited
 * because some resources may be unreadable.
 */
const timeoutMs = 5000;

/** The resources that get no cache. Events need none because they expire on their own and have no owners. */
const leftOut = new Set(['events', 'events.events.k8s.io']);
const definers = new Set(['customresourcedefinitions.apiextensions.k8s.io', 'apiservices.apiregistration.k8s.io']);

export interface EveryResourceOptions extends CacheOptions {
  readonly clock: Clock;
  /** The caches that the controllers already share. They are reused so that no resource is cached twice. */
  readonly shared: { readonly caches: Caches; has(word: string): boolean };
}

export function createEveryResource(client: ApiClient, options: EveryResourceOptions): EveryResource {
  const { clock, logger, shared } = options;
  const all = new Map<string, CachedResource>();
  const ends = new Map<string, () => Promise<void>>();
  const waits = new Map<string, (revision: number, signal: AbortSignal) => Promise<void>>();
  const listeners = createServedListeners(all);
  const wakeup = new Wakeup();
  let isWoken = false;
  let discovered: () => void;
  const firstDiscovery = new Promise<void>((resolve) => {
    discovered = resolve;
  });

  const add = (type: ServedResource): void => {
    const word = qualifiedResourceName(type);
    const cache = shared.has(word) ? shared.caches.of(type) : own(type);
    all.set(word, { type, cache });
    if (definers.has(word)) cache.onChange({ added: wakeUp, updated: wakeUp, deleted: wakeUp });
    listeners.added(word, { type, cache });
  };
  const drop = (word: string): void => {
    listeners.dropped(word);
    all.delete(word);
    waits.delete(word);
    void ends.get(word)?.();
    ends.delete(word);
  };
  const wakeUp = (): void => {
    isWoken = true;
    wakeup.wake();
  };
  const own = (type: ServedResource): Cache<KubeObject> => {
    const lean = { transform: withoutManagedFields, hints: readHints };
    const informer = createInformer<KubeObject>(client, type, { ...options, ...lean });
    const group = createTaskGroup();
    informer.start(group);
    ends.set(qualifiedResourceName(type), () => group.close());
    waits.set(qualifiedResourceName(type), (revision, signal) => informer.waitForRevision(revision, signal));
    return cacheOver(informer);
  };
  const refresh = async (signal: AbortSignal): Promise<void> => {
    const { resources, staleVersions } = await discoverResources(client, { signal });
    const served = new Map(resources.filter(isKept).map((type) => [qualifiedResourceName(type), type]));
    for (const [word, { type }] of all) {
      const now = served.get(word);
      // A resource that is missing from discovery is kept while any aggregated server is not responding, because the
      // resource may still exist. A cache is replaced when the preferred version changes, because the old version may
      // soon be removed.
      const isOver = now ? now.version !== type.version && ends.has(word) : staleVersions.length === 0;
      if (isOver) drop(word);
    }
    for (const [word, type] of served) if (!all.has(word)) add(type);
    discovered();
  };

  return {
    all,
    onServed: listeners.onServed,
    start(group) {
      group.run('discovery', async (signal) => {
        const discover = async (): Promise<{ delayMs: number }> => {
          // After a CRD or APIService change, discovery is repeated after a short delay, because the API server may
          // need a moment to serve the new resource.
          const delayMs = isWoken ? settleMs : refreshMs;
          isWoken = false;
          try {
            await refresh(signal);
            return { delayMs };
          } catch (error) {
            if (!signal.aborted && !isUnreachable(error))
              logger?.warn('discovery failed', { reason: errorMessageOf(error) });
            return { delayMs: settleMs };
          }
        };
        await repeat(discover, { clock, signal, periodMs: refreshMs, wakeup });
        await Promise.all([...ends.values()].map((end) => end()));
      });
    },
    async waitForRevision(revision, signal) {
      await unlessAborted(firstDiscovery, signal);
      const timeout = new AbortController();
      const either = AbortSignal.any([signal, timeout.signal]);
      // The listener limit is lifted because every cache that has not synced yet adds a listener to this signal.
      setMaxListeners(0, either);
      const timer = clock.after(timeoutMs, () => timeout.abort());
      const outcomes = await Promise.allSettled([...waits.values()].map((wait) => wait(revision, either)));
      timer.cancel();
      const late = outcomes.filter(({ status }) => status === 'rejected').length;
      if (late > 0 && !signal.aborted) logger?.warn('some resources cannot be read', { count: late });
    },
  };
}

/** Keeps the listeners of `onServed`, and runs their clean-up functions. Resources are named `plural.group`. */
function createServedListeners(all: EveryResource['all']) {
  const listeners = new Map<ServedListener, Map<string, ReturnType<ServedListener>>>();
  return {
    onServed(listener: ServedListener): () => void {
      const cleanUps = new Map([...all].map(([name, resource]) => [name, listener(resource)]));
      listeners.set(listener, cleanUps);
      return () => {
        listeners.delete(listener);
        for (const cleanUp of cleanUps.values()) cleanUp?.();
      };
    },
    added(name: string, resource: CachedResource): void {
      for (const [listener, cleanUps] of listeners) cleanUps.set(name, listener(resource));
    },
    dropped(name: string): void {
      for (const cleanUps of listeners.values()) {
        cleanUps.get(name)?.();
        cleanUps.delete(name);
      }
    },
  };
}

function isKept(type: ServedResource): boolean {
  const { verbs } = type;
  return !leftOut.has(qualifiedResourceName(type)) && ['list', 'watch', 'delete'].every((verb) => verbs.includes(verb));
}
