/** Manages the watch caches of all resources. Each cache is created on first use. */
import type { LiveKinds, Resource } from '@flotilla/api';
import { cachedResource } from './cached-resource.ts';
import { KindCache, type KindCacheOptions } from './kind-cache.ts';

export interface KindCaches {
  of(resource: Resource): KindCache;
  /** Ends all watchers. */
  close(): void;
}

/**
 * Interval at which the caches drop expired events. Pushing a new event also drops them, but a kind may receive no new
 * events.
 */
const expireEveryMs = 60_000;

/**
 * Creates the set of watch caches.
 * @param options the options that all caches share.
 */
export function createKindCaches(kinds: LiveKinds, options: Omit<KindCacheOptions, 'resource'>): KindCaches {
  const caches = new Map<Resource, KindCache>();
  /** Closes the caches of custom resources that are no longer served, which also ends their watchers. */
  const dropUnserved = (): void => {
    const served = new Set(kinds.current.kinds.map(({ resource }) => cachedResource(resource)));
    for (const [resource, cache] of caches) {
      if (!resource.versions[0]?.conversion || served.has(resource)) continue;
      caches.delete(resource);
      cache.close();
    }
  };
  kinds.onReplace(dropUnserved);
  const expiring = options.clock.every(expireEveryMs, () => {
    // A request may have created a new cache for a resource that had just been removed.
    dropUnserved();
    for (const cache of caches.values()) cache.expire();
  });
  return {
    of(asked) {
      const resource = cachedResource(asked);
      const cache = caches.get(resource) ?? new KindCache({ ...options, resource });
      caches.set(resource, cache);
      return cache;
    },
    close() {
      expiring.cancel();
      for (const cache of caches.values()) cache.close();
    },
  };
}
