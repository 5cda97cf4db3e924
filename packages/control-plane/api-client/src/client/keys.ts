/**
 * Builds and parses the keys that identify objects in caches and work queues: `namespace/name`, or `name` for
 * cluster-scoped kinds.
 */
import type { KubeObject } from '@flotilla/api';
import { OperatingError } from '@flotilla/base';
import type { ObjectName } from './client.ts';

export function keyOf({ metadata }: Pick<KubeObject, 'metadata'>): string {
  return nameKey(metadata);
}

export function nameKey({ namespace, name }: ObjectName): string {
  return namespace === undefined || namespace === '' ? name : `${namespace}/${name}`;
}

export function nameOfKey(key: string): ObjectName {
  const slash = key.indexOf('/');
  return slash < 0 ? { name: key } : { namespace: key.slice(0, slash), name: key.slice(slash + 1) };
}

/**
 * Parses a resourceVersion as a store revision. Since 1.35 Kubernetes lets clients compare resourceVersions.
 * @throws OperatingError `API_BAD_RESPONSE` if the resourceVersion is missing or not an integer
 */
export function parseResourceVersion(resourceVersion: string | undefined): number {
  const revision = Number(resourceVersion === undefined || resourceVersion === '' ? NaN : resourceVersion);
  if (Number.isSafeInteger(revision)) return revision;
  throw new OperatingError('API_BAD_RESPONSE', `"${resourceVersion}" is not a resource version`);
}

/** Returns the field selector that matches only objects with this name. */
export const nameSelector = (name: string): string => `metadata.name=${name.replaceAll(/[\\,=]/g, '\\$&')}`;
