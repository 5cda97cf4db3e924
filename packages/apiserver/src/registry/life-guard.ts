/**
 * A condition for creating an object: another object, such as its namespace, must exist and not be terminating. The
 * creating transaction compares that object's version, so nothing can be created after its deletion has begun.
 */
import type { Resource, Target } from '@flotilla/api';
import type { EtcdClient } from '@flotilla/etcd-client';
import type { KindCache } from '../cache/kind-cache.ts';
import { objectOf } from '../cache/version.ts';
import type { Guard } from '../store/guard.ts';
import { type StoredObject, readStored, storedObject } from '../cache/stored-object.ts';

export interface Life {
  /** The guard of the next attempt. @throws ApiError when nothing more may be created. */
  guard(target: Target, signal: AbortSignal): Promise<Guard>;
}

export interface Holder {
  readonly client: EtcdClient;
  readonly resource: Resource;
  readonly cache: KindCache;
  readonly key: string;
  /** @throws ApiError when the holder is absent or terminating. */
  check(stored: StoredObject | undefined, target: Target): StoredObject;
}

/** Holders are few, and every creation asks for one: each version is parsed once. */
function cachedHolder(cache: KindCache, key: string): StoredObject | undefined {
  const version = cache.get(key);
  return version && { object: objectOf(version), revision: version.revision, isOutdated: version.isOutdated };
}

/** One for each request: it remembers what a failed attempt has found. */
export function lifeOf({ client, resource, cache, key, check }: Holder): Life {
  let known: StoredObject | undefined;
  return {
    async guard(target, signal) {
      await cache.ready();
      known ??= cachedHolder(cache, key);
      if (!known || known.object.metadata.deletionTimestamp !== undefined) {
        known = await readStored(client, resource, key, signal);
      }
      const { revision } = check(known, target);
      return {
        compares: [{ key, target: 'modRevision', result: 'equal', operand: revision }],
        probes: [{ key }],
        verdict([found]) {
          known = found?.[0] && storedObject(resource, found[0]);
          return check(known, target).revision === revision ? 'held' : 'retry';
        },
      };
    },
  };
}
