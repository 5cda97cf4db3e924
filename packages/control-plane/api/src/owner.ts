/**
 * Functions that create and inspect controller owner references, which identify the object that manages another object.
 */
import type { KubeObject, OwnerReference } from './object.ts';
import { assert } from '@flotilla/base';

/**
 * Returns an owner reference that marks `owner` as the controller. `owner` must have been read from the API, so that it
 * has a UID.
 */
export function controllerReference({ apiVersion, kind, metadata }: KubeObject): OwnerReference {
  const { name, uid } = metadata;
  assert(uid !== undefined && uid !== '', `${kind} ${name} has no uid, so it can't own anything`);
  return { apiVersion, kind, name, uid, controller: true, blockOwnerDeletion: true };
}

/** Returns the owner reference of the object's controller, or undefined if the object has no controller. */
export function controllerOf({ metadata }: Pick<KubeObject, 'metadata'>): OwnerReference | undefined {
  return metadata.ownerReferences?.find(({ controller }) => controller === true);
}

/**
 * Returns true if `owner` is the controller of `object`. UIDs are compared, so an owner that was deleted and recreated
 * does not match.
 */
export function isControlledBy(object: KubeObject, owner: KubeObject): boolean {
  return owner.metadata.uid !== undefined && controllerOf(object)?.uid === owner.metadata.uid;
}
