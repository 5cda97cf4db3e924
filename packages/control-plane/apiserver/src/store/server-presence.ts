/** The keys that ready API servers keep in the store. During a rolling upgrade, they show what all servers support. */
import { randomUUID } from 'node:crypto';
import { type KubeObject, badRequest } from '@flotilla/api';
import { type EtcdClient, prefixRange } from '@flotilla/store-client';

export const serverKeyPrefix = '/flotilla/apiservers/';
/** Marks a server that keeps large integers exact. It is not in the value, because older servers compare the values. */
const exactSuffix = '+int64';

export const newServerKey = (): string => `${serverKeyPrefix}${randomUUID()}${exactSuffix}`;

function hasLargeInteger(value: unknown): boolean {
  if (typeof value !== 'object' || value === null) return typeof value === 'bigint';
  return Object.values(value).some(hasLargeInteger);
}

/**
 * Rejects an object's first large integer while an older API server is ready, which would round it.
 * @throws ApiError BadRequest
 */
export async function requireExactServers(
  client: EtcdClient,
  { object, old }: { readonly object: KubeObject; readonly old: KubeObject | undefined },
  signal: AbortSignal,
): Promise<void> {
  if (!hasLargeInteger(object) || hasLargeInteger(old)) return;
  const { kvs } = await client.kv.range(prefixRange(serverKeyPrefix), { signal });
  if (kvs.every(({ key }) => Buffer.from(key).toString().endsWith(exactSuffix))) return;
  throw badRequest('the object has an integer beyond 2^53, which cannot be stored until all API servers are upgraded');
}
