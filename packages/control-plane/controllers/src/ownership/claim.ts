/**
 * Determines which objects an owner with a selector controls: those that have a controller reference to the owner and
 * match the selector. A matching object without a controller is adopted, and a controlled object that no longer matches
 * is released. Adopting or releasing an object succeeds only if the object has not changed since it was cached.
 */
import {
  type KubeObject,
  type LabelRequirements,
  type OwnerReference,
  controllerOf,
  controllerReference,
  isControlledBy,
  matchesLabels,
} from '@flotilla/api';
import { type ResourceClient, unlessNotFound } from '@flotilla/api-client';
import { patchCached } from '../caches/patch-cached.ts';

export interface Claim<T extends KubeObject> {
  readonly owner: KubeObject;
  readonly selector: LabelRequirements;
  /** The objects to consider: those in the owner's namespace that the owner controls or that have no controller. */
  readonly candidates: readonly T[];
  readonly resource: ResourceClient<T>;
  /**
   * Reads the owner from the API server. It is called before an adoption, because an owner that is deleted or
   * terminating must not adopt objects.
   */
  freshOwner(): Promise<KubeObject>;
  readonly signal: AbortSignal;
}

export async function claimObjects<T extends KubeObject>(options: Claim<T>): Promise<readonly T[]> {
  const { owner, selector, candidates, resource, signal } = options;
  const uid = owner.metadata.uid ?? '';
  const claimed: T[] = [];
  const setOwners = (object: T, { metadata: { ownerReferences } }: T): Promise<T | undefined> =>
    unlessNotFound(patchCached(resource, object, { metadata: { ownerReferences } }, { signal }));
  let mayAdopt: Promise<boolean> | undefined;

  for (const object of candidates) {
    const matches = matchesLabels(selector, object.metadata.labels);
    const dying = object.metadata.deletionTimestamp !== undefined;
    if (isControlledBy(object, owner)) {
      if (matches) claimed.push(object);
      else if (!dying) await setOwners(object, withoutOwners(object, new Set([uid])));
      continue;
    }
    if (!matches || dying || controllerOf(object)) continue;
    mayAdopt ??= lives(options);
    if (!(await mayAdopt)) continue;
    const adopted = await setOwners(object, withOwner(object, controllerReference(owner)));
    if (adopted) claimed.push(adopted);
  }
  return claimed;
}

async function lives<T extends KubeObject>({ owner, freshOwner }: Claim<T>): Promise<boolean> {
  if (owner.metadata.deletionTimestamp !== undefined) return false;
  const { metadata } = await freshOwner();
  return metadata.uid === owner.metadata.uid && metadata.deletionTimestamp === undefined;
}

function withOwner<T extends KubeObject>(object: T, reference: OwnerReference): T {
  const ownerReferences = [...(object.metadata.ownerReferences ?? []), reference];
  return { ...object, metadata: { ...object.metadata, ownerReferences } };
}

/** Returns a copy of the object without the owner references that have the given uids. */
export function withoutOwners<T extends KubeObject>(object: T, uids: ReadonlySet<string>): T {
  const ownerReferences = (object.metadata.ownerReferences ?? []).filter(({ uid }) => !uids.has(uid));
  return { ...object, metadata: { ...object.metadata, ownerReferences } };
}
