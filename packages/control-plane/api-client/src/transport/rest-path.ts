/** Builds the URL paths and query strings of the Kubernetes REST API. */
import type { ResourceRef } from './transport.ts';

/**
 * Returns the REST path of a collection, object or subresource, such as `/apis/apps/v1/deployments` or
 * `/api/v1/namespaces/default/pods/web/status`.
 */
export function restPath({ group, version, resource, namespace, name, subresource }: ResourceRef): string {
  const segments = group === '' ? ['api', version] : ['apis', group, version];
  if (namespace !== undefined && namespace !== '') segments.push('namespaces', namespace);
  segments.push(resource);
  if (name !== undefined && name !== '') segments.push(name);
  if (subresource !== undefined && subresource !== '') segments.push(subresource);
  return `/${segments.map(encodeURIComponent).join('/')}`;
}

/**
 * Builds a query string such as `?a=1&b=2`. Values that are undefined, empty, false or 0 are omitted. Returns the empty
 * string if no value remains.
 */
export function restQuery(values: Readonly<Record<string, string | number | boolean | undefined>>): string {
  const query = new URLSearchParams();
  for (const [key, value] of Object.entries(values)) {
    if (value !== undefined && value !== '' && value !== false && value !== 0) query.set(key, String(value));
  }
  return query.size === 0 ? '' : `?${query.toString()}`;
}
