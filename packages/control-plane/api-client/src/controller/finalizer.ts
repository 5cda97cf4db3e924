/** Adds and removes a controller's finalizer, without touching other finalizers or a new object of the same name. */
import type { KubeObject } from '@flotilla/api';
import type { ResourceClient } from '../client/client.ts';
import { withoutManagedFields } from '../informer/informer.ts';
import { unlessNotFound } from '../transport/errors.ts';

export function hasFinalizer({ metadata }: KubeObject, finalizer: string): boolean {
  return metadata.finalizers?.includes(finalizer) ?? false;
}

/** Returns the object with the finalizer, or undefined if it is gone. Fails with a conflict if `object` is stale. */
export async function addFinalizer<T extends KubeObject>(
  resource: ResourceClient<T>,
  object: T,
  finalizer: string,
): Promise<T | undefined> {
  if (hasFinalizer(object, finalizer)) return object;
  const { resourceVersion, finalizers = [] } = object.metadata;
  const body = { metadata: { resourceVersion, finalizers: [...finalizers, finalizer] } };
  const patched = await unlessNotFound(resource.patch(object.metadata, { type: 'application/merge-patch+json', body }));
  return patched && withoutManagedFields(patched);
}

/** The resourceVersion is no precondition here, because `finalize` may have written the object's status. */
export async function removeFinalizer<T extends KubeObject>(
  resource: ResourceClient<T>,
  { metadata }: T,
  finalizer: string,
): Promise<void> {
  const path = `/metadata/finalizers/${metadata.finalizers?.indexOf(finalizer)}`;
  const body = [
    { op: 'test', path: '/metadata/uid', value: metadata.uid },
    { op: 'test', path, value: finalizer },
    { op: 'remove', path },
  ];
  await unlessNotFound(resource.patch(metadata, { type: 'application/json-patch+json', body }));
}
