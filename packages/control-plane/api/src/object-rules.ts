/**
 * Rules that apply to writes of all kinds: which metadata a client may set, and when `metadata.generation` is
 * incremented. The file also has `deepEqual`, which compares JSON values and treats an `undefined` field as absent.
 */
import { isRecord } from '@flotilla/base';
import type { KubeObject, NamedMeta } from './object.ts';

export function deepEqual(a: unknown, b: unknown): boolean {
  if (a === b) return true;
  if (Array.isArray(a)) {
    if (!Array.isArray(b) || a.length !== b.length) return false;
    // This is a plain loop because a callback would make V8 allocate a closure context on every call of `deepEqual`.
    for (let index = 0; index < a.length; index++) if (!deepEqual(a[index], b[index])) return false;
    return true;
  }
  if (!isRecord(a) || !isRecord(b)) return false;
  // `for…in` is used for speed: unlike `Object.keys` it allocates nothing, and V8 can read `a[key]` without a property
  // lookup.
  let surplus = 0;
  for (const key in a) {
    if (a[key] === undefined) continue;
    if (!deepEqual(a[key], b[key])) return false;
    surplus++;
  }
  for (const key in b) if (b[key] !== undefined) surplus--;
  return surplus === 0;
}

export function withMetadata<T extends KubeObject>(object: T, metadata: Partial<NamedMeta>): T {
  return { ...object, metadata: { ...object.metadata, ...metadata } };
}

/**
 * Prepares the metadata of a new object: removes any deletion fields and `selfLink` that the client sent, and sets the
 * generation.
 */
export function freshMetadata<T extends KubeObject>(object: T, generation: number | undefined): T {
  const { deletionTimestamp: _, deletionGracePeriodSeconds: _grace, selfLink: _link, ...kept } = object.metadata;
  return { ...object, metadata: { ...kept, generation: generation ?? kept.generation } };
}

/**
 * Copies server-set metadata that the client omitted from the old object into an update. `generation` always comes from
 * the old object, because clients cannot set it.
 */
export function metadataFromOld<T extends KubeObject>(object: T, { metadata: old }: KubeObject): T {
  const { uid, creationTimestamp, deletionTimestamp, deletionGracePeriodSeconds } = object.metadata;
  return withMetadata(object, {
    uid: uid ?? old.uid,
    creationTimestamp: creationTimestamp ?? old.creationTimestamp,
    deletionTimestamp: deletionTimestamp ?? old.deletionTimestamp,
    deletionGracePeriodSeconds: deletionGracePeriodSeconds ?? old.deletionGracePeriodSeconds,
    generation: old.generation,
  });
}

/** Returns a predicate that is true if the field `key` differs between the new and the old version of an object. */
export function whenFieldChanged<T extends KubeObject>(key: keyof T): (object: T, old: T) => boolean {
  return (object, old) => !deepEqual(object[key], old[key]);
}

/** Looks up a client-supplied key in a plain object, ignoring inherited properties such as `constructor`. */
export function getOwnEntry<T>(map: Readonly<Record<string, T>> | undefined, key: string): T | undefined {
  return map !== undefined && Object.hasOwn(map, key) ? map[key] : undefined;
}

/** Discards all metadata changes in a status update, except changes to `managedFields` and `resourceVersion`. */
export function withOldMetadata<T extends KubeObject>(object: T, { metadata: old }: KubeObject): T {
  const { managedFields, resourceVersion } = object.metadata;
  return { ...object, metadata: { ...old, managedFields, resourceVersion } };
}

/**
 * Discards changes to labels, annotations, finalizers, owner references and the deletion timestamp in a status update,
 * like `ResetObjectMetaForStatus` in apimachinery.
 */
export function withResetMetadata<T extends KubeObject>(object: T, { metadata: old }: KubeObject): T {
  const { labels, annotations, finalizers, ownerReferences, deletionTimestamp } = old;
  return withMetadata(object, { labels, annotations, finalizers, ownerReferences, deletionTimestamp });
}

/** Sorts object keys recursively, so that equal values serialize identically. */
export function inOrder(value: unknown): unknown {
  if (Array.isArray(value)) return value.map(inOrder);
  if (typeof value !== 'object' || value === null) return value;
  const entries = Object.entries(value).toSorted(([a], [b]) => (a < b ? -1 : 1));
  return Object.fromEntries(entries.map(([key, inner]) => [key, inOrder(inner)]));
}
