/**
 * Owners and dependents, as the caches show them. There is no graph beside the caches: each indexes its objects by the uids of
 * their owners, and that is the graph. It spans everything that is served, custom resources included.
 */
import type { KubeObject, OwnerReference } from '@flotilla/api';
import {
  type ApiClient,
  type ServedResource,
  discoverResources,
  isNotFound,
  keyOf,
  nameKey,
  nameOfKey,
} from '@flotilla/api-client';
import { type Index, wordOf } from '../caches/caches.ts';
import { type EveryResource, resourceOfKind } from '../caches/every-resource.ts';

const byOwner: Index<KubeObject> = {
  name: 'owner',
  valuesOf: ({ metadata }) => (metadata.ownerReferences ?? []).map(({ uid }) => uid),
};

/** An object together with its resource, which a cached object alone does not name in a usable way. */
export interface Placed {
  readonly type: ServedResource;
  readonly object: KubeObject;
}

/** Key on the queue: `deployments.apps default/web`. */
export function graphKey({ type, object }: Placed): string {
  return `${wordOf(type)} ${keyOf(object)}`;
}

export interface Graph {
  find(graphKey: string): Placed | undefined;
  /** The owner that a reference of the dependent names, if a cache shows it. */
  cachedOwner(dependent: KubeObject, reference: OwnerReference): Placed | undefined;
  dependentsOf(object: KubeObject): readonly Placed[];
  /** Whether the owner that a reference names exists, asking the server when the cache does not show it. */
  ownerOf(dependent: Placed, reference: OwnerReference, signal: AbortSignal): Promise<Owner>;
}

/** `unknown`: the reference can't be resolved, so nothing may be concluded. */
export type Owner =
  | { readonly state: 'exists'; readonly object: KubeObject }
  | { readonly state: 'absent' }
  | { readonly state: 'unknown' };

export function createGraph(everyResource: EveryResource, client: ApiClient): Graph {
  const { all } = everyResource;
  return {
    find(key) {
      // Split at the first space only: the name of a role may contain spaces.
      const space = key.indexOf(' ');
      const found = all.get(key.slice(0, space));
      const object = found?.cache.get(key.slice(space + 1));
      return found && object && { type: found.type, object };
    },
    cachedOwner({ metadata: { namespace } }, reference) {
      const found = resourceOfKind(everyResource, reference);
      const { name, uid } = reference;
      const object = found?.cache.get(found.type.namespaced ? nameKey({ namespace, name }) : name);
      return found && object?.metadata.uid === uid ? { type: found.type, object } : undefined;
    },
    dependentsOf: ({ metadata }) =>
      [...all.values()].flatMap(({ type, cache }) =>
        cache.find(byOwner, metadata.uid ?? '').map((object) => ({ type, object })),
      ),
    async ownerOf({ type: dependentType, object }, reference, signal) {
      const found = resourceOfKind(everyResource, reference);
      if (!found) return { state: 'unknown' };
      const { type, cache } = found;
      const { name, uid } = reference;
      // A namespaced object cannot own a cluster-scoped one. As in Kubernetes, such a dependent is never collected.
      if (type.namespaced && !dependentType.namespaced) return { state: 'unknown' };
      const at = nameKey(type.namespaced ? { namespace: object.metadata.namespace, name } : { name });
      const cached = cache.get(at);
      if (cached?.metadata.uid === uid) return { state: 'exists', object: cached };
      // Caches of different resources are not equally new: a dependent may be seen before its owner.
      try {
        const live = await client.resource(type).get(nameOfKey(at), { signal });
        return live.metadata.uid === uid ? { state: 'exists', object: live } : { state: 'absent' };
      } catch (error) {
        if (!isNotFound(error)) throw error;
        // A NotFound that names no object means that the path is not served. The owner may still exist in another API
        // version.
        if (error.status.details?.name === undefined && (await hasMoved(client, type, signal))) throw error;
        return { state: 'absent' };
      }
    },
  };
}

async function hasMoved(client: ApiClient, type: ServedResource, signal: AbortSignal): Promise<boolean> {
  const { resources } = await discoverResources(client, { signal });
  return resources.some((one) => wordOf(one) === wordOf(type) && one.version !== type.version);
}
