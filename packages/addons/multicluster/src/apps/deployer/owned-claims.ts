/** This file keeps the deployer from deleting PersistentVolumeClaims indirectly, through garbage collection. */
import { type KubeObject, persistentVolumeClaims } from '@flotilla/api';
import { type ApiClient, type ObjectName, type ResourceType, keyOf, unlessNotFound } from '@flotilla/api-client';
import { type Feed, feedText, toFeed } from '../kinds/feed.ts';
import type { TypeFinder } from './child-objects.ts';

/** The number of owners of one kind and namespace that a check gets one by one. It lists them if it needs more. */
const maxSingleReads = 8;

interface Context {
  readonly child: ApiClient;
  readonly findType: TypeFinder;
}

/** An object whose deletion would also delete a claim. */
export interface ClaimOwner {
  readonly uid: string;
  readonly feed: Feed;
  readonly claim: string;
}

/**
 * Returns the objects that own the claims of a namespace, or of all namespaces. It follows owner references through any
 * number of objects, but not through pods, because the claim of an ephemeral volume is meant to end with its pod.
 */
export async function findClaimOwners(
  { child, findType }: Context,
  namespace: string | undefined,
  signal: AbortSignal,
): Promise<readonly ClaimOwner[]> {
  const readOwner = createOwnerReader(child, signal);
  const owners = new Map<string, ClaimOwner>();
  const visit = async ({ metadata }: KubeObject, claim: string): Promise<void> => {
    for (const { apiVersion, kind, name, uid } of metadata.ownerReferences ?? []) {
      if ((apiVersion === 'v1' && kind === 'Pod') || owners.has(uid)) continue;
      const type = await findType({ apiVersion, kind });
      const at = { name, namespace: type?.namespaced === false ? undefined : metadata.namespace };
      owners.set(uid, { uid, feed: toFeed({ apiVersion, kind, metadata: at }), claim });
      const owner = type && (await readOwner(type, at));
      if (owner) await visit(owner, claim);
    }
  };
  for (const claim of (await child.resource(persistentVolumeClaims).list({ namespace, signal })).items)
    await visit(claim, keyOf(claim));
  return [...owners.values()];
}

/**
 * Checks that an object can be deleted without its claims.
 * @throws Error if the object owns a claim
 */
export async function rejectOwnerOfClaims(
  context: Context,
  { metadata }: KubeObject,
  signal: AbortSignal,
): Promise<void> {
  const owner = (await findClaimOwners(context, metadata.namespace, signal)).find(({ uid }) => uid === metadata.uid);
  if (owner) throw refuseDeletion(owner);
}

export function refuseDeletion({ feed, claim }: ClaimOwner): Error {
  const problem = `deleting ${feedText(feed)} would also delete the PersistentVolumeClaim ${claim}`;
  return new Error(`${problem}: save its data, and delete the ${feed.kind} in the child cluster yourself`);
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
