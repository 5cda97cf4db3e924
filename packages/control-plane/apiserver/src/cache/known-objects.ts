/**
 * Cached lookups for authentication and authorization. A stale cache may grant access, but never deny it: a missing
 * object is looked up again once the caches have caught up with the request.
 */
import { ApiError, type Kind, type KubeObject, serviceUnavailable } from '@flotilla/api';
import { errorMessageOf } from '@flotilla/base';
import type { KindCaches } from './kind-caches.ts';
import { versionToObject } from './version.ts';
import type { Freshness } from './freshness.ts';
import { objectKey } from '../store/keys.ts';

export interface ObjectPlace {
  readonly kind: Kind;
  /** Empty for cluster scope. */
  readonly namespace: string;
  readonly name: string;
}

export interface KnownObjects {
  /** The cached object, possibly stale. Undefined if it is absent or the cache has not synced. */
  find(place: ObjectPlace): KubeObject | undefined;
  /** Resolves when the caches reflect every write before this call. @throws ApiError ServerTimeout, ServiceUnavailable. */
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
        // An authenticator that fails in any other way answers 401, and a valid credential must not be rejected for a slow store.
        throw error instanceof ApiError
          ? error
          : serviceUnavailable(`the store did not answer: ${errorMessageOf(error)}`);
      });
    },
  };
}
