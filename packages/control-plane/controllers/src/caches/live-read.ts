/** Reads an object directly from the API server, for decisions that must not rely on a stale cache. */
import type { KubeObject } from '@flotilla/api';
import type { ObjectName, ResourceClient } from '@flotilla/api-client';

/**
 * Reads an object from the API server, bypassing the cache. It uses a list with a name selector because many
 * controllers' default roles lack the `get` verb.
 * @returns the object, or undefined if it does not exist
 */
export async function readLive<T extends KubeObject>(
  resource: ResourceClient<T>,
  { namespace, name }: ObjectName,
  signal: AbortSignal,
): Promise<T | undefined> {
  return (await resource.list({ namespace, fieldSelector: `metadata.name=${name}`, signal })).items[0];
}
