/**
 * The rules that the writes of all kinds share: which metadata a client may set, and how generations count. `deepEqual` compares
 * JSON; a field that is `undefined` equals an absent one.
 */
import { isRecord } from '@flotilla/base';
import type { KubeObject, NamedMeta } from './object.ts';

export function deepEqual(a: unknown, b: unknown): boolean {
  if (a === b) return true;
  if (Array.isArray(a)) {
    if (!Array.isArray(b) || a.length !== b.length) return false;
    // A closure here would make every call allocate its context.
    for (let index = 0; index < a.length; index++) if (!deepEqual(a[index], b[index])) return false;
    return true;
  }
  if (!isRecord(a) || !isRecord(b)) return false;
  // Unlike `Object.keys`, `for…in` allocates nothing, and V8 reads the object's own values without a lookup.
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

/** A new object has not begun to be deleted, whatever the client sent. */
export function freshMetadata<T extends KubeObject>(object: T, generation: number | undefined): T {
  const { deletionTimestamp: _, deletionGracePeriodSeconds: _grace, selfLink: _link, ...kept } = object.metadata;
  return { ...object, metadata: { ...kept, generation: generation ?? kept.generation } };
}

/** Keeps the metadata that the server set and that the client left out; generation is the server's alone. */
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

/** Whether `key` differs between two versions of an object. */
export function whenFieldChanged<T extends KubeObject>(key: keyof T): (object: T, old: T) => boolean {
  return (object, old) => !deepEqual(object[key], old[key]);
}

/** The value of a map or a table at a key that a client chose. A key such as `constructor` is found only if the map itself has it. */
export function getOwnEntry<T>(map: Readonly<Record<string, T>> | undefined, key: string): T | undefined {
  return map !== undefined && Object.hasOwn(map, key) ? map[key] : undefined;
}

/** A write to the status that can change no metadata: all of it is that of the old object, except `managedFields` and `resourceVersion`. */
export function withOldMetadata<T extends KubeObject>(object: T, { metadata: old }: KubeObject): T {
  const { managedFields, resourceVersion } = object.metadata;
  return { ...object, metadata: { ...old, managedFields, resourceVersion } };
}

/** A write to the status that can't change labels, annotations, finalizers or owners (apimachinery `ResetObjectMetaForStatus`). */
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
