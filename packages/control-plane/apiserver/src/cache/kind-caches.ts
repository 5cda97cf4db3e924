/** The watch caches of all resources, each made when it is first asked for. */
import type { LiveKinds, Resource } from '@flotilla/api';
import { cachedResource } from './cached-resource.ts';
import { KindCache, type KindCacheOptions } from './kind-cache.ts';

export interface KindCaches {
  of(resource: Resource): KindCache;
  /** Ends all watchers. */
  close(): void;
}

/** How often caches drop old events. New events drop them too, but a kind may have none. */
const expireEveryMs = 60_000;

/** @param options everything that a cache needs but its resource. */
export function createKindCaches(kinds: LiveKinds, options: Omit<KindCacheOptions, 'resource'>): KindCaches {
  const caches = new Map<Resource, KindCache>();
  /** Custom resources come and go: the cache of one that is not served any more ends, and its watchers with it. */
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
