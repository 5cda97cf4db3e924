/** Asks the server itself, for decisions that must not rest on a cache that lags behind. */
import type { KubeObject } from '@flotilla/api';
import type { ObjectName, ResourceClient } from '@flotilla/api-client';

/** Lists by name, because many of the controllers' stock roles lack `get`. @returns undefined for an object that does not exist. */
export async function readLive<T extends KubeObject>(
  resource: ResourceClient<T>,
  { namespace, name }: ObjectName,
  signal: AbortSignal,
): Promise<T | undefined> {
  return (await resource.list({ namespace, fieldSelector: `metadata.name=${name}`, signal })).items[0];
}
