/** Objects as writers see them: parsed, with their revision. */
import { type KubeObject, type Resource, deepEqual } from '@flotilla/api';
import type { EtcdClient } from '@flotilla/etcd-client';
import type { KindCache } from './kind-cache.ts';
import { currentObject, decodeStored, parseVersion, withRevision } from './version.ts';
import type { DecryptedKeyValue } from '../store/decrypted.ts';

export interface StoredObject {
  readonly object: KubeObject;
  readonly revision: number;
  /** True if a write would now use another format or encryption key; undefined if unknown. */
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

/** Reads the newest version. */
export async function readStored(
  client: EtcdClient,
  resource: Resource,
  key: string,
  signal: AbortSignal,
): Promise<StoredObject | undefined> {
  const { kvs } = await client.kv.range({ key }, { signal });
  return kvs[0] && storedObject(resource, kvs[0]);
}

/** Returns the cached object, if the cache has synced. It may be stale, which the write's compare detects. */
export function readCached(cache: KindCache, key: string): StoredObject | undefined {
  const version = cache.isReady ? cache.get(key) : undefined;
  return version && { object: parseVersion(version), revision: version.revision, isOutdated: version.isOutdated };
}
