/**
 * The garbage collector's graph of owners and dependents. The graph is not a separate data structure: each cache
 * indexes its objects by the uids of their owners. It covers all served resources, including custom resources.
 */
import type { KubeObject, OwnerReference } from '@flotilla/api';
import {
  type ApiClient,
  type ServedResource,
  discoverResources,
  isNotFound,
  keyOf,
  nameKey,
} from '@flotilla/api-client';
import { type Index, qualifiedResourceName } from '../caches/caches.ts';
import { type EveryResource, resourceOfKind } from '../caches/every-resource.ts';

const byOwner: Index<KubeObject> = {
  name: 'owner',
  valuesOf: ({ metadata }) => (metadata.ownerReferences ?? []).map(({ uid }) => uid),
};

/** An object paired with its resource type, which cannot easily be derived from the cached object alone. */
export interface Placed {
  readonly type: ServedResource;
  readonly object: KubeObject;
}

/** Returns the work queue key of an object, e.g. `deployments.apps default/web`. */
export function graphKey({ type, object }: Placed): string {
  return `${qualifiedResourceName(type)} ${keyOf(object)}`;
}

export interface Graph {
  find(graphKey: string): Placed | undefined;
  /**
   * Returns the owner that one of the dependent's owner references points to, or undefined if that owner is not in a
   * cache.
   */
  cachedOwner(dependent: KubeObject, reference: OwnerReference): Placed | undefined;
  dependentsOf(object: KubeObject): readonly Placed[];
  /**
   * Resolves each owner reference of the dependent to find out whether the owner exists. Owners that are not in a cache
   * are read from the API server.
   */
  ownersOf(
    dependent: Placed,
    signal: AbortSignal,
  ): Promise<readonly { readonly reference: OwnerReference; readonly owner: Owner }[]>;
}

/**
 * The result of resolving an owner reference. `unknown` means that the reference cannot be resolved, so the owner must
 * not be treated as deleted.
 */
export type Owner =
  | { readonly state: 'exists'; readonly object: KubeObject }
  | { readonly state: 'absent' }
  | { readonly state: 'unknown' };

export function createGraph(everyResource: EveryResource, client: ApiClient): Graph {
  const { all } = everyResource;
  return {
    find(key) {
      // Split at the first space only, because the name of an RBAC role may contain spaces.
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
    async ownersOf({ type: dependentType, object }, signal) {
      const { namespace, ownerReferences = [] } = object.metadata;
      const reader = createOwnerReader(client, { namespace, signal });
      const ownerOf = async (reference: OwnerReference): Promise<Owner> => {
        const found = resourceOfKind(everyResource, reference);
        if (!found) return { state: 'unknown' };
        const { type, cache } = found;
        const { name, uid } = reference;
        // A namespaced object cannot own a cluster-scoped one. As in Kubernetes, such a dependent is never collected.
        if (type.namespaced && !dependentType.namespaced) return { state: 'unknown' };
        const cached = cache.get(nameKey(type.namespaced ? { namespace, name } : { name }));
        // An owner that is not in the cache is read from the API server, because one cache can lag behind another and a
        // dependent may appear before its owner.
        const owner = cached?.metadata.uid === uid ? cached : await reader(type, name);
        return owner?.metadata.uid === uid ? { state: 'exists', object: owner } : { state: 'absent' };
      };
      const owners = [];
      for (const reference of ownerReferences) owners.push({ reference, owner: await ownerOf(reference) });
      return owners;
    },
  };
}

/**
 * Maximum number of individual GET requests for the owners of one dependent. Further owners are looked up by listing
 * their resource, because an object can have thousands of owner references.
 */
const singleReadsMax = 16;

/**
 * Returns a function that reads the owners of one dependent from the API server. That function returns undefined for an
 * owner that does not exist.
 */
function createOwnerReader(
  client: ApiClient,
  { namespace, signal }: { readonly namespace: string | undefined; readonly signal: AbortSignal },
): (type: ServedResource, name: string) => Promise<KubeObject | undefined> {
  const lists = new Map<ServedResource, ReadonlyMap<string, KubeObject>>();
  let singleReads = 0;
  const unlessGone = async <T>(type: ServedResource, answer: Promise<T>): Promise<T | undefined> => {
    try {
      return await answer;
    } catch (error) {
      if (!isNotFound(error)) throw error;
      // A NotFound that names no object means that the API server does not serve the resource in this API version. The
      // owner may still exist in another API version.
      if (error.status.details?.name === undefined && (await hasMoved(client, type, signal))) throw error;
      return undefined;
    }
  };
  return async (type, name) => {
    const resource = client.resource(type);
    const scope = type.namespaced ? { namespace } : {};
    if (singleReads++ < singleReadsMax) return await unlessGone(type, resource.get({ ...scope, name }, { signal }));
    if (!lists.has(type)) {
      const { items = [] } = (await unlessGone(type, resource.list({ ...scope, signal }))) ?? {};
      lists.set(type, new Map(items.map((item) => [item.metadata.name, item])));
    }
    return lists.get(type)?.get(name);
  };
}

async function hasMoved(client: ApiClient, type: ServedResource, signal: AbortSignal): Promise<boolean> {
  const { resources } = await discoverResources(client, { signal });
  return resources.some(
    (one) => qualifiedResourceName(one) === qualifiedResourceName(type) && one.version !== type.version,
  );
}
