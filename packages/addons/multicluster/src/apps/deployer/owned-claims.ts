/** This file keeps the deployer from deleting PersistentVolumeClaims indirectly, through garbage collection. */
import { type KubeObject, persistentVolumeClaims } from '@flotilla/api';
import { type ApiClient, type ObjectName, type ResourceType, keyOf, unlessNotFound } from '@flotilla/api-client';
import { feedText, toFeed } from '../kinds/feed.ts';
import type { TypeFinder } from './child-objects.ts';

/** The number of owners of one kind and namespace that a check gets one by one. It lists them if it needs more. */
const maxSingleReads = 8;

/**
 * Checks that an object can be deleted without its claims. The check follows owner references through any number of
 * objects, but not through pods, because the claim of an ephemeral volume is meant to end with its pod.
 * @throws Error if the object owns a claim
 */
export async function rejectOwnerOfClaims(
  { child, findType }: { readonly child: ApiClient; readonly findType: TypeFinder },
  object: KubeObject,
  signal: AbortSignal,
): Promise<void> {
  const readOwner = createOwnerReader(child, signal);
  const visited = new Set<string>();
  const isDependent = async ({ metadata }: KubeObject): Promise<boolean> => {
    for (const { apiVersion, kind, name, uid } of metadata.ownerReferences ?? []) {
      if ((apiVersion === 'v1' && kind === 'Pod') || visited.has(uid)) continue;
      if (uid === object.metadata.uid) return true;
      visited.add(uid);
      const type = await findType({ apiVersion, kind });
      if (!type) continue;
      const at = { name, namespace: type.namespaced ? metadata.namespace : undefined };
      const owner = await readOwner(type, at);
      if (owner && (await isDependent(owner))) return true;
    }
    return false;
  };
  const { items } = await child.resource(persistentVolumeClaims).list({ namespace: object.metadata.namespace, signal });
  for (const claim of items) {
    if (!(await isDependent(claim))) continue;
    const problem = `deleting ${feedText(toFeed(object))} would also delete the PersistentVolumeClaim ${keyOf(claim)}`;
    throw new Error(`${problem}: save its data, and delete the ${object.kind} in the child cluster yourself`);
  }
}

/** Returns a function that reads owners for one check. A later check needs its own, because owners can change. */
function createOwnerReader(child: ApiClient, signal: AbortSignal) {
  const collections = new Map<string, { reads: number; listed?: ReadonlyMap<string, KubeObject> }>();
  return async (type: ResourceType, at: ObjectName): Promise<KubeObject | undefined> => {
    const key = `${type.group}/${type.kind}/${at.namespace ?? ''}`;
    const collection = collections.get(key) ?? { reads: 0 };
    collections.set(key, collection);
    if (++collection.reads <= maxSingleReads) return unlessNotFound(child.resource(type).get(at, { signal }));
    if (!collection.listed) {
      const { items } = await child.resource(type).list({ namespace: at.namespace, signal });
      collection.listed = new Map(items.map((owner) => [owner.metadata.name, owner]));
    }
    return collection.listed.get(at.name);
  };
}
