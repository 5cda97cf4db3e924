/** Owner references: which object an object belongs to, and which one manages it. */
import type { KubeObject, OwnerReference } from './object.ts';
import { assert } from '@flotilla/base';

/** The controller owner reference to `owner`, which was read from the API and so has a uid. */
export function controllerReference({ apiVersion, kind, metadata }: KubeObject): OwnerReference {
  const { name, uid } = metadata;
  assert(uid !== undefined && uid !== '', `${kind} ${name} has no uid, so it can't own anything`);
  return { apiVersion, kind, name, uid, controller: true, blockOwnerDeletion: true };
}

/** The controller of an object, if it has one. */
export function controllerOf({ metadata }: Pick<KubeObject, 'metadata'>): OwnerReference | undefined {
  return metadata.ownerReferences?.find(({ controller }) => controller === true);
}

/** Owners are compared by uid, so a recreated owner is a different one. */
export function isControlledBy(object: KubeObject, owner: KubeObject): boolean {
  return owner.metadata.uid !== undefined && controllerOf(object)?.uid === owner.metadata.uid;
}
