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
} from '@flotilla/api-client';
import { type Index, qualifiedResourceName } from '../caches/caches.ts';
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
  return `${qualifiedResourceName(type)} ${keyOf(object)}`;
}

export interface Graph {
  find(graphKey: string): Placed | undefined;
  /** The owner that a reference of the dependent names, if a cache shows it. */
  cachedOwner(dependent: KubeObject, reference: OwnerReference): Placed | undefined;
  dependentsOf(object: KubeObject): readonly Placed[];
  /** For each owner reference of the dependent: whether that owner exists. It asks the server about those that no cache shows. */
  ownersOf(
    dependent: Placed,
    signal: AbortSignal,
  ): Promise<readonly { readonly reference: OwnerReference; readonly owner: Owner }[]>;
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
        // Caches of different resources are not equally new: a dependent may be seen before its owner.
        const owner = cached?.metadata.uid === uid ? cached : await reader(type, name);
        return owner?.metadata.uid === uid ? { state: 'exists', object: owner } : { state: 'absent' };
      };
      const owners = [];
      for (const reference of ownerReferences) owners.push({ reference, owner: await ownerOf(reference) });
      return owners;
    },
  };
}

/** After this many reads for one dependent, whole resources are listed instead. An object may name thousands of owners. */
const singleReadsMax = 16;

/** Returns a function that reads the owners of one dependent from the server. It returns undefined for one that does not exist. */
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
      // A NotFound that names no object means that the path is not served. The owner may still exist in another API
      // version.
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
