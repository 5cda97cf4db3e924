/** Parses the path of a resource that this server does not know, because it is aggregated or not served at all. */
import type { ResourceAttributes } from '../request/attributes.ts';
import { isWatch } from './query.ts';
import { decodePart } from './resource-path.ts';

export interface ApiPath {
  readonly group: string;
  readonly version: string;
  /** The whole path, as it is authorized and forwarded. */
  readonly path: string;
  /** The path segments after the version. Empty for a discovery or OpenAPI document. */
  readonly parts: readonly string[];
}

/**
 * Replaces `%2F` in a path with a slash and resolves any resulting `..`. A Go server decodes `%2F` as a slash, so the
 * path must be authorized in that form.
 */
function withPlainSlashes(path: string): string {
  const plain = path.replaceAll(/%2f/giu, '/');
  return plain === path ? path : new URL(`https://localhost${plain}`).pathname;
}

/** Returns undefined for a path that names no API version. */
export function parseApiPath(asked: string): ApiPath | undefined {
  const path = withPlainSlashes(asked);
  const [, openApi, core, group = '', version = core ?? '', rest = ''] =
    /^(\/openapi\/v3)?\/(?:api\/([^/]+)|apis\/([^/]+)\/([^/]+))(?:\/(.*))?$/.exec(path) ?? [];
  if (version === '') return undefined;
  const parts = openApi === undefined ? rest.split('/').filter((part) => part !== '') : [];
  return { group, version, path, parts };
}

const verbs: Readonly<Record<string, string>> = { POST: 'create', PUT: 'update', PATCH: 'patch', DELETE: 'delete' };

/**
 * Derives the request attributes from the path segments after the version:
 * `[watch/][namespaces/NAMESPACE/]RESOURCE[/NAME[/SUBRESOURCE]]`.
 */
export function attributesOfPath(
  { group, version, parts }: Pick<ApiPath, 'group' | 'version' | 'parts'>,
  method: string,
  query: URLSearchParams,
): ResourceAttributes {
  const isOldWatch = parts[0] === 'watch';
  const path = (isOldWatch ? parts.slice(1) : parts).map(decodePart);
  const isInNamespace = path[0] === 'namespaces' && path.length > 2;
  const [resource = '', named = '', subresource = ''] = isInNamespace ? path.slice(2) : path;
  const selected = /^metadata\.name==?([^,=]+)$/.exec(query.get('fieldSelector') ?? '')?.[1];
  // Use the name from the field selector only for reads. A create with such a selector could still create an object
  // with any name.
  const name = named === '' && verbs[method] === undefined ? (selected ?? '') : named;
  const reading = isOldWatch || isWatch(query) ? 'watch' : named === '' ? 'list' : 'get';
  const verb = verbs[method] ?? reading;
  return {
    type: 'resource',
    verb: verb === 'delete' && named === '' ? 'deletecollection' : verb,
    group,
    version,
    resource,
    subresource,
    namespace: isInNamespace ? (path[1] ?? '') : '',
    name,
  };
}
