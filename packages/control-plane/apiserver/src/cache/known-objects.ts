/**
 * Provides cached object lookups for authentication and authorization. A stale cache may grant access, but must never
 * deny it, so callers look up a missing object again after the caches have caught up with the store.
 */
import { ApiError, type Kind, type KubeObject, serviceUnavailable } from '@flotilla/api';
import { errorCodeOf, errorMessageOf } from '@flotilla/base';
import type { KindCaches } from './kind-caches.ts';
import { versionToObject } from './version.ts';
import type { Freshness } from './freshness.ts';
import { toFailure } from '../request/failure.ts';
import { objectKey } from '../store/keys.ts';

export interface ObjectPlace {
  readonly kind: Kind;
  /** The object's namespace. Empty for a cluster-scoped object. */
  readonly namespace: string;
  readonly name: string;
}

export interface KnownObjects {
  /**
   * Returns the cached object, which may be stale. Returns undefined if the object is not in the cache or the cache has
   * not synced.
   */
  find(place: ObjectPlace): KubeObject | undefined;
  /**
   * Waits until the caches of these kinds reflect every write that completed before this call.
   * @throws ApiError ServerTimeout if a cache does not catch up in time, or ServiceUnavailable if the store cannot be
   *   read.
   */
  renew(kinds: readonly Kind[], signal: AbortSignal): Promise<void>;
}

export function knownObjects(caches: KindCaches, freshness: Freshness): KnownObjects {
  return {
    find(place) {
      const cache = caches.of(place.kind.resource);
      const version = cache.isReady ? cache.get(objectKey(place)) : undefined;
      return version && versionToObject(version);
    },
    async renew(kinds, signal) {
      await Promise.all(
        kinds.map(({ resource }) =>
          freshness.mustBeNewest(caches.of(resource), { group: resource.group, resource: resource.plural }, signal),
        ),
      ).catch((error: unknown) => {
        // Convert the error to an ApiError. Any other error in an authenticator results in a 401, and a valid
        // credential must not be rejected because the store is slow.
        throw error instanceof ApiError || errorCodeOf(error) === 'ETCD_TOO_MANY_REQUESTS'
          ? toFailure(error).error
          : serviceUnavailable(`the store did not answer: ${errorMessageOf(error)}`);
      });
    },
  };
}
