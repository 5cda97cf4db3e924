/** Provides a conditional patch for controllers whose default RBAC role allows `patch` but not `update`. */
import type { KubeObject } from '@flotilla/api';
import type { PatchOptions, ResourceClient } from '@flotilla/api-client';

/**
 * Sends a merge patch that includes the cached object's resourceVersion. Like an update, the patch fails with a
 * conflict if the object has changed since.
 */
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
