/**
 * A condition for creating an object: another object, such as its namespace, must exist and not be terminating. The
 * creating transaction compares that object's version, so nothing can be created after its deletion has begun.
 */
import {
  type KubeObject,
  type Resource,
  type StatusDetails,
  type Target,
  forbidden,
  isTerminating,
  notFound,
  groupResourceOf,
  unknownResource,
} from '@flotilla/api';
import type { EtcdClient } from '@flotilla/etcd-client';
import type { KindCache } from '../cache/kind-cache.ts';
import { versionToObject } from '../cache/version.ts';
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
  return version && { object: versionToObject(version), revision: version.revision, isOutdated: version.isOutdated };
}

/** One for each request: it remembers what a failed attempt has found. */
export function createLifeGuard({ client, resource, cache, key, check }: Holder): Life {
  let known: StoredObject | undefined;
  return {
    async guard(target, signal) {
      if (!cache.isReady) await cache.ready();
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

/**
 * Rejects to create an object of a custom resource whose definition is deleted or being deleted. That deletion removes
 * all objects.
 */
export function definitionLife(definitions: Omit<Holder, 'key' | 'check'>, { kind }: Target): Life {
  const { group, plural } = kind.resource;
  return createLifeGuard({
    ...definitions,
    key: `${definitions.resource.storagePrefix}${plural}.${group}`,
    check(stored, target) {
      if (!stored) throw unknownResource();
      if (!isTerminating(stored.object)) return stored;
      const detail = 'create not allowed while custom resource definition is terminating';
      throw forbidden(groupResourceOf(target), target.name, detail);
    },
  });
}

const namespaceResource = { group: '', resource: 'namespaces' };

/** Rejects to create objects in a namespace that is absent or terminating. */
export function namespaceLife(namespaces: Omit<Holder, 'key' | 'check'>, namespace: string): Life {
  const { client, resource, cache } = namespaces;
  return createLifeGuard({
    client,
    resource,
    cache,
    key: `/registry/namespaces/${namespace}`,
    check: (stored, target) => checkAlive(stored, namespace, target),
  });
}

function checkAlive(stored: StoredObject | undefined, namespace: string, target: Target): StoredObject {
  if (!stored) throw notFound(namespaceResource, namespace);
  if (!isTerminating(stored.object)) return stored;
  const detail = `unable to create new content in namespace ${namespace} because it is being terminated`;
  throw forbidden(groupResourceOf(target), target.name, detail, terminatingCauses(stored.object));
}

function terminatingCauses({ metadata }: KubeObject): StatusDetails['causes'] {
  const message = `namespace ${metadata.name} is being terminated`;
  return [{ reason: 'NamespaceTerminating', message, field: 'metadata.namespace' }];
}
