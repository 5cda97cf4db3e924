/** Writes for which the stock role of a controller allows `patch`, but not `update`. */
import type { KubeObject } from '@flotilla/api';
import type { PatchOptions, ResourceClient } from '@flotilla/api-client';

/** A merge patch that applies only to the given version of the object, as an update would. */
export function patchCached<T extends KubeObject>(
  resource: ResourceClient<T>,
  { metadata }: T,
  changes: { readonly metadata?: object; readonly status?: object },
  options: PatchOptions,
): Promise<T> {
  const body = { ...changes, metadata: { ...changes.metadata, resourceVersion: metadata.resourceVersion } };
  const subresource = changes.status && 'status';
  return resource.patch(metadata, { type: 'application/merge-patch+json', body }, { ...options, subresource });
}
