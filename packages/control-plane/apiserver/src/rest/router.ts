/** Resolves a request to its route, which is either a resource or a non-resource URL. Resolving has no side effects. */
import {
  type FlagValues,
  type Metrics,
  createDebugPages,
  expositionType,
  prefersProtobuf,
  protobufExpositionType,
} from '@flotilla/base/metrics';
import {
  type ElectionReport,
  type Kind,
  type LiveKinds,
  type StoreMembers,
  gitVersion,
  methodNotAllowed,
  serverTokens,
  statusPath,
} from '@flotilla/api';
import type { AggregatedApis } from '../aggregation/aggregated-apis.ts';
import { aggregatedPath, aggregatedRoute } from './aggregated-routes.ts';
import { type Attributes, type RequestInfo, electionsPath } from '../request/attributes.ts';
import { type Dashboard, pageFile, pageRoot } from '../dashboard/page-files.ts';
import type { Documents } from '../discovery/documents.ts';
import type { Health } from '../discovery/health.ts';
import { listWidth } from '../flow-control/seat.ts';
import { versionInfo } from '../discovery/document.ts';
import { attributesOfPath, parseApiPath } from '../http/api-path.ts';
import { type Answer, type Exchange, type StreamAnswer, jsonAnswer } from '../http/exchange.ts';
import { type ResourcePath, parseResourcePath } from '../http/resource-path.ts';
import type { ServedFindings } from './findings.ts';
import { type createResources, isLongRunning, resourceAttributes } from './resources.ts';
import { sharedImagesRoot } from './shared-images.ts';

export interface Route extends RequestInfo {
  /** Handles the request. It is called after the request has passed the filter chain. */
  answer(exchange: Exchange): Promise<Answer | StreamAnswer>;
}

export interface RouteRequest {
  readonly method: string;
  readonly url: URL;
  /** True if the request asks for a protocol upgrade. */
  readonly isUpgrade: boolean;
}

export interface RouterOptions {
  readonly aggregated: AggregatedApis;
  readonly kinds: LiveKinds;
  /** Returns the number of objects of a kind, which determines how many flow control seats a list occupies. */
  readonly count: (kind: Kind) => number;
  /** Returns the error for a request for a resource that is not served. */
  missing(): Error;
  readonly resources: ReturnType<typeof createResources>;
  readonly documents: () => Documents;
  readonly health: Health;
  /** Serves OIDC discovery for ServiceAccount tokens. Returns undefined for any other path. */
  readonly tokenDocuments: (exchange: Exchange) => Answer | undefined;
  /** Serves the cluster's keys to a joining server. Undefined if server tokens are disabled. */
  readonly serverKeys: ((exchange: Exchange) => Promise<Answer>) | undefined;
  /** Serves downloads of the cluster's shared images. Undefined if this server shares no images. */
  readonly sharedImages: Route['answer'] | undefined;
  readonly metrics: Metrics;
  readonly flags: FlagValues;
  readonly dashboard: Dashboard | undefined;
  readonly elections: (signal: AbortSignal) => Promise<ElectionReport>;
  readonly members: (signal: AbortSignal) => Promise<StoreMembers>;
  /** Serves the results of the cluster health checks. Undefined if this server does not run those checks. */
  readonly findings: ServedFindings | undefined;
}

const readMethods = new Set(['GET', 'HEAD', 'OPTIONS']);

export function createRouter(options: RouterOptions): (asked: RouteRequest) => Route {
  const { kinds, count, missing, resources, documents, health, tokenDocuments, metrics, dashboard, findings } = options;
  const paths = ['/healthz', '/livez', '/metrics', '/readyz', '/version'];
  const debugPages = createDebugPages({ name: 'kube-apiserver', version: gitVersion, flags: options.flags, paths });

  const resourceRoute = (path: ResourcePath, { method, url, isUpgrade }: RouteRequest): Route => {
    // An upgrade through `nodes/proxy` is authorized as `create`, although it uses GET, because it can run commands in
    // containers and access their volumes.
    const entersNode = isUpgrade && path.kind.plural === 'nodes' && path.subresource === 'proxy';
    const attributes = resourceAttributes(path, entersNode ? 'POST' : method, url.searchParams);
    return {
      attributes,
      apiVersion: path.kind.version,
      isLongRunning: isLongRunning(attributes),
      isMutating: !readMethods.has(method),
      isDryRun: !readMethods.has(method) && url.searchParams.has('dryRun'),
      isDeprecated: path.kind.deprecation !== undefined,
      width: attributes.verb === 'list' ? listWidth(count(path.kind), limitOf(url.searchParams)) : 1,
      answer: (exchange) => resources.answer(path, attributes, exchange),
    };
  };

  /**
   * Serves a read-only non-resource URL, such as `/version`, metrics, health or discovery. Returns undefined for an
   * unknown path.
   */
  const document = async (exchange: Exchange): Promise<Answer | undefined> => {
    const { pathname } = exchange.url;
    if (pathname === '/version' || pathname === '/version/') return jsonAnswer(200, versionInfo);
    if (pathname === '/metrics') return await scrape(metrics, exchange);
    if (pathname === '/metrics/slis') return metricsAnswer(await health.slis());
    const page = debugPages.get(pathname)?.(exchange.request.headers.accept);
    if (page) return { code: page.code, headers: { 'content-type': page.type ?? 'text/plain' }, body: page.text };
    if (pathname === electionsPath) return jsonAnswer(200, await options.elections(exchange.signal));
    if (pathname === '/flotilla/members') return jsonAnswer(200, await options.members(exchange.signal));
    if (findings && pathname === statusPath) return jsonAnswer(200, await findings.report());
    if (findings && pathname === '/metrics/findings') return metricsAnswer(await findings.metrics());
    if (dashboard && pathname.startsWith(pageRoot)) return pageFile(dashboard, exchange);
    return health.answer(exchange) ?? tokenDocuments(exchange) ?? documents().answer(exchange);
  };

  const pathAnswer = async (exchange: Exchange): Promise<Answer> => {
    const isForKeys = exchange.url.pathname === serverTokens.path && exchange.method === 'POST';
    if (isForKeys && options.serverKeys) return options.serverKeys(exchange);
    const answer = await document(exchange);
    if (!answer) throw missing();
    if (readMethods.has(exchange.method)) return answer;
    throw methodNotAllowed({ group: '', resource: exchange.url.pathname }, exchange.method);
  };

  /**
   * Routes a write to a resource that is not served. It is authorized like any other write, so that a client can tell a
   * missing API version from a missing permission. A read needs only the permission for discovery.
   */
  const unservedRoute = ({ method, url }: RouteRequest): Route | undefined => {
    const path = readMethods.has(method) ? undefined : parseApiPath(url.pathname);
    if (!path || path.parts.length === 0) return undefined;
    return {
      attributes: attributesOfPath(path, method, url.searchParams),
      apiVersion: path.version,
      isLongRunning: false,
      isMutating: false,
      isUnserved: true,
      width: 1,
      answer: () => Promise.reject(missing()),
    };
  };

  return (asked) => {
    const { method, url } = asked;
    const elsewhere = aggregatedPath(options.aggregated, url.pathname);
    if (elsewhere) return aggregatedRoute(elsewhere, asked);
    const path = parseResourcePath(kinds.current, withoutLastSlash(url.pathname, method));
    if (path) return resourceRoute(path, asked);
    const unserved = unservedRoute(asked);
    if (unserved) return unserved;
    const attributes: Attributes = { type: 'path', verb: method.toLowerCase(), path: url.pathname };
    const download = method === 'GET' && url.pathname.startsWith(sharedImagesRoot) ? options.sharedImages : undefined;
    const answer = download ?? pathAnswer;
    return { attributes, apiVersion: '', isLongRunning: answer === download, isMutating: false, width: 1, answer };
  };
}

async function scrape(metrics: Metrics, { request }: Exchange): Promise<Answer> {
  if (!prefersProtobuf(request.headers.accept)) return metricsAnswer(await metrics.text());
  return { code: 200, headers: { 'content-type': protobufExpositionType }, body: await metrics.protobuf() };
}

function metricsAnswer(body: string): Answer {
  return { code: 200, headers: { 'content-type': expositionType }, body };
}

/**
 * Returns the `limit` of a list request, or 0 if there is none. An invalid limit also gives 0, and the request is
 * rejected later.
 */
function limitOf(query: URLSearchParams): number {
  return Number(query.get('limit')) || 0;
}

/**
 * Removes a trailing slash from the path, except for updates and deletes. In `DELETE …/pods/NAME`, a name that is
 * empty, `.` or `..` gives a path that ends with a slash. Without that slash, the request would delete all pods or
 * their namespace.
 */
function withoutLastSlash(path: string, method: string): string {
  return readMethods.has(method) || method === 'POST' ? path.replace(/\/$/u, '') : path;
}
