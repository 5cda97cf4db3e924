/**
 * Guards the creation of an object with the condition that its parent (its namespace or its CustomResourceDefinition)
 * exists and is not terminating. The creating transaction compares the parent's revision, so nothing can be created
 * after the parent's deletion has begun.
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
import type { EtcdClient } from '@flotilla/store-client';
import type { KindCache } from '../cache/kind-cache.ts';
import { versionToObject } from '../cache/version.ts';
import type { Guard } from '../store/guard.ts';
import { type StoredObject, readStored, storedObject } from '../cache/stored-object.ts';

export interface Life {
  /**
   * Returns the condition for the next transaction that tries to create the object. It requires the object's parent
   * (its Namespace or CustomResourceDefinition) to be unchanged.
   * @throws ApiError if the parent is missing or terminating.
   */
  guard(target: Target, signal: AbortSignal): Promise<Guard>;
}

export interface Holder {
  readonly client: EtcdClient;
  readonly resource: Resource;
  readonly cache: KindCache;
  readonly key: string;
  /**
   * Checks the parent object (the namespace or CustomResourceDefinition) and returns it.
   * @throws ApiError if the parent is missing or terminating.
   */
  check(stored: StoredObject | undefined, target: Target): StoredObject;
}

/**
 * Returns a parent object (a Namespace or a CustomResourceDefinition) from the cache. Its parsed form is shared,
 * because there are few parents and every create request reads one.
 */
function cachedHolder(cache: KindCache, key: string): StoredObject | undefined {
  const version = cache.get(key);
  return version && { object: versionToObject(version), revision: version.revision, isOutdated: version.isOutdated };
}

/**
 * Creates the guard for one create request. The guard requires that the object's parent (its namespace or
 * CustomResourceDefinition) exists and is not terminating. It remembers the parent's state from a failed attempt and
 * uses it for the retry.
 */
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
 * Returns a guard that rejects the creation of a custom resource whose CustomResourceDefinition is deleted or
 * terminating, because that deletion must remove all of its objects.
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

/** Returns a guard that rejects the creation of an object in a namespace that is missing or terminating. */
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
