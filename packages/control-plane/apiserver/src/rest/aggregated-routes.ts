/**
 * Routes requests to aggregated API servers. Requests are authenticated and authorized here, and then proxied with the
 * user in request headers. Watches and protocol upgrades are proxied as well.
 */
import { apiServiceName, serviceUnavailable } from '@flotilla/api';
import type { Attributes } from '../request/attributes.ts';
import type { Exchange, StreamAnswer } from '../http/exchange.ts';
import { isWatch } from '../http/query.ts';
import { decodePart } from '../http/resource-path.ts';
import { connections } from './resources.ts';
import type { RouteRequest, Route } from './router.ts';
import { forwardRequest } from '../subresources/forward.ts';
import type { AggregatedApi, AggregatedApis } from '../aggregation/aggregated-apis.ts';
import { userHeaders } from '../aggregation/user-headers.ts';

export interface AggregatedPath {
  readonly api: AggregatedApi;
  readonly group: string;
  readonly version: string;
  /** The whole path, as it is authorized and forwarded. */
  readonly path: string;
  /** The path segments after the version. */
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

/** Parses a path that belongs to an aggregated API. Returns undefined for a path that this server serves itself. */
export function aggregatedPath(apis: AggregatedApis, asked: string): AggregatedPath | undefined {
  const path = withPlainSlashes(asked);
  const [, openApi, core, group = '', version = core ?? '', rest = ''] =
    /^(\/openapi\/v3)?\/(?:api\/([^/]+)|apis\/([^/]+)\/([^/]+))(?:\/(.*))?$/.exec(path) ?? [];
  const api = version === '' ? undefined : apis.find(apiServiceName({ group, version }));
  if (!api) return undefined;
  const parts = openApi === undefined ? rest.split('/').filter((part) => part !== '') : [];
  return { api, group, version, path, parts };
}

export function aggregatedRoute(
  { api, group, version, path, parts }: AggregatedPath,
  { method, url, isUpgrade }: RouteRequest,
): Route {
  const attributes: Attributes =
    parts.length === 0
      ? { type: 'path', verb: method.toLowerCase(), path }
      : resourceAttributes({ group, version, parts }, method, url.searchParams);
  const isConnection = attributes.type === 'resource' && connections.has(attributes.subresource);
  return {
    attributes,
    apiVersion: attributes.type === 'resource' ? version : '',
    isLongRunning: isUpgrade || attributes.verb === 'watch' || isConnection,
    isMutating: !['GET', 'HEAD', 'OPTIONS'].includes(method),
    isUnknownResource: attributes.type === 'resource' && !api.lists(attributes),
    width: 1,
    answer: (exchange) => passOn(api, path, exchange),
  };
}

const verbs: Readonly<Record<string, string>> = { POST: 'create', PUT: 'update', PATCH: 'patch', DELETE: 'delete' };

/**
 * Derives the request attributes from the path alone, because this server does not know the aggregated resource:
 * `[watch/][namespaces/NAMESPACE/]RESOURCE[/NAME[/SUBRESOURCE]]`.
 */
function resourceAttributes(
  { group, version, parts }: Pick<AggregatedPath, 'group' | 'version' | 'parts'>,
  method: string,
  query: URLSearchParams,
): Attributes {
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

async function passOn({ access, isAvailable }: AggregatedApi, path: string, exchange: Exchange): Promise<StreamAnswer> {
  if (!isAvailable) throw serviceUnavailable('service unavailable');
  const { host, port, agent, isIdentityHeader } = access;
  const destination = { host, port, path: `${path}${exchange.url.search}`, headers: userHeaders(exchange.user) };
  return forwardRequest(exchange, { scheme: 'https', ...destination, agent, isIdentityHeader, rejectsRedirects: true });
}
