/**
 * Parses the URL paths of resources, which have these forms:
 *
 *     /api/v1/pods                          /apis/apps/v1/namespaces/a/deployments/web/scale
 *     /api/v1/namespaces/a/pods/web-1/log   /api/v1/namespaces/a          (the Namespace object)
 *     /api/v1/nodes/n/proxy/metrics         (the part after `proxy` is the target's path)
 *     /api/v1/watch/namespaces/a/pods       (the legacy form of `?watch=true`)
 */
import type { Kind, KindRegistry } from '@flotilla/api';

export interface ResourcePath {
  readonly kind: Kind;
  readonly namespace: string;
  readonly name: string;
  /** The requested subresource. Empty for the main resource. */
  readonly subresource: string;
  /** True for a legacy watch path, which has a `watch` segment after the version. */
  readonly isOldWatch: boolean;
}

/**
 * The subresources of a Namespace. They follow the namespace's name in a path, where any other segment would name a
 * namespaced resource.
 */
const namespaceSubresources = new Set(['status', 'finalize']);

/**
 * Parses the path of a resource request. Returns undefined for a non-resource path, or for an unknown resource or
 * subresource.
 */
export function parseResourcePath(kinds: KindRegistry, path: string): ResourcePath | undefined {
  const [root, ...parts] = path.split('/').slice(1).map(decodePart);
  const group = root === 'api' ? '' : root === 'apis' ? parts.shift() : undefined;
  const version = parts.shift();
  const isOldWatch = parts.length > 1 && parts[0] === 'watch';
  if (isOldWatch) parts.shift();
  if (group === undefined || version === undefined || parts.length === 0) return undefined;

  const [first, second, third] = parts;
  const isInNamespace = first === 'namespaces' && third !== undefined && !namespaceSubresources.has(third);
  const namespace = isInNamespace ? (second ?? '') : '';
  const [resource = '', name = '', subresource = '', ...rest] = isInNamespace ? parts.slice(2) : parts;
  const kind = kinds.byResource({ group, version, resource });
  const own = subresource === 'proxy' ? parts.slice(0, parts.length - rest.length) : parts;
  if (!kind || own.includes('') || (rest.length > 0 && subresource !== 'proxy')) return undefined;
  // A path to a named object of a namespaced kind must include the namespace, though a collection path may omit it. A
  // path for a cluster-scoped kind must not include a namespace.
  if (kind.namespaced ? name !== '' && !isInNamespace : isInNamespace) return undefined;
  const subresources = isOldWatch ? [] : kind.resource.subresources;
  if (subresource !== '' && !subresources.some((known) => known.name === subresource)) return undefined;
  return { kind, namespace, name, subresource, isOldWatch };
}

export function decodePart(part: string): string {
  if (!part.includes('%')) return part;
  try {
    return decodeURIComponent(part);
  } catch {
    // An invalid percent-escape becomes an empty segment, which matches no resource.
    return '';
  }
}
