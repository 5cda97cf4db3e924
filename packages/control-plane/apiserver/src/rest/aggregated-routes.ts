/**
 * Routes requests to aggregated API servers. Requests are authenticated and authorized here, and then proxied with the
 * user in request headers. Watches and protocol upgrades are proxied as well.
 */
import { apiServiceName, serviceUnavailable } from '@flotilla/api';
import type { Attributes } from '../request/attributes.ts';
import type { Exchange, StreamAnswer } from '../http/exchange.ts';
import { type ApiPath, attributesOfPath, parseApiPath } from '../http/api-path.ts';
import { connections } from './resources.ts';
import type { RouteRequest, Route } from './router.ts';
import { forwardRequest } from '../subresources/forward.ts';
import type { AggregatedApi, AggregatedApis } from '../aggregation/aggregated-apis.ts';
import { userHeaders } from '../aggregation/user-headers.ts';

export interface AggregatedPath extends ApiPath {
  readonly api: AggregatedApi;
}

/** Parses a path that belongs to an aggregated API. Returns undefined for a path that this server serves itself. */
export function aggregatedPath(apis: AggregatedApis, asked: string): AggregatedPath | undefined {
  const path = parseApiPath(asked);
  const api = path && apis.find(apiServiceName(path));
  return api && { ...path, api };
}

export function aggregatedRoute(
  { api, group, version, path, parts }: AggregatedPath,
  { method, url, isUpgrade }: RouteRequest,
): Route {
  const attributes: Attributes =
    parts.length === 0
      ? { type: 'path', verb: method.toLowerCase(), path }
      : attributesOfPath({ group, version, parts }, method, url.searchParams);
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

async function passOn({ access, isAvailable }: AggregatedApi, path: string, exchange: Exchange): Promise<StreamAnswer> {
  if (!isAvailable) throw serviceUnavailable('service unavailable');
  const { host, port, agent, isIdentityHeader } = access;
  const destination = { host, port, path: `${path}${exchange.url.search}`, headers: userHeaders(exchange.user) };
  return forwardRequest(exchange, { scheme: 'https', ...destination, agent, isIdentityHeader, rejectsRedirects: true });
}
