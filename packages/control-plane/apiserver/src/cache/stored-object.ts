/**
 * Reads objects from the store or the cache in the form that write operations need: parsed, and with their revision.
 */
import { type KubeObject, type Resource, deepEqual } from '@flotilla/api';
import type { EtcdClient } from '@flotilla/store-client';
import type { KindCache } from './kind-cache.ts';
import { currentObject, decodeStored, parseVersion, withRevision } from './version.ts';
import type { DecryptedKeyValue } from '../store/decrypted.ts';

export interface StoredObject {
  readonly object: KubeObject;
  readonly revision: number;
  /**
   * True if rewriting the object would store it in a different format or with a different encryption key. Undefined if
   * that is unknown.
   */
  readonly isOutdated: boolean | undefined;
}

export function storedObject(resource: Resource, kv: DecryptedKeyValue): StoredObject {
  const { value, modRevision: revision, isOutdated = false } = kv;
  const object = currentObject(resource, value);
  const isCustom = resource.versions[0]?.conversion !== undefined;
  return {
    object: withRevision(object, revision),
    revision,
    isOutdated: isOutdated || (isCustom && !deepEqual(object, decodeStored(value))),
  };
}

/** Reads the current version of an object directly from the store. Returns undefined if the object does not exist. */
export async function readStored(
  client: EtcdClient,
  resource: Resource,
  key: string,
  signal: AbortSignal,
): Promise<StoredObject | undefined> {
  const { kvs } = await client.kv.range({ key }, { signal });
  return kvs[0] && storedObject(resource, kvs[0]);
}

/**
 * Returns the cached object, or undefined if it is absent or the cache has not synced. The object may be stale, in
 * which case the revision compare in the write's transaction fails.
 */
export function readCached(cache: KindCache, key: string): StoredObject | undefined {
  const version = cache.isReady ? cache.get(key) : undefined;
  return version && { object: parseVersion(version), revision: version.revision, isOutdated: version.isOutdated };
}
