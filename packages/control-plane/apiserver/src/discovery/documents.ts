/**
 * Serves the discovery and OpenAPI documents. They are generated once from the served kinds, and have ETags so that
 * clients can cache them.
 */
import {
  type KindRegistry,
  type LiveKinds,
  apiGroup,
  apiGroupList,
  apiResourceList,
  apiVersions,
  derivedFromKinds,
  groupDiscoveryList,
} from '@flotilla/api';
import type { AggregatedApis } from '../aggregation/aggregated-apis.ts';
import type { ApiView } from '../aggregation/api-view.ts';
import { type Answer, type Exchange, apiObjectAnswer, apiObjectJson, jsonType } from '../http/exchange.ts';
import { type MediaType, isJson, parseAccept } from '../http/negotiate.ts';
import { type Document, createDocument, documentAnswer } from './document.ts';
import { servedGroups } from './served-groups.ts';
import { type OpenApiV2, createOpenApiV2 } from './openapi-v2.ts';
import { type OpenApiV3, createOpenApiV3 } from './openapi-v3.ts';

const aggregatedVersions = ['v2', 'v2beta1'];

export interface Documents {
  /** Serves a discovery or OpenAPI document. Returns undefined for any other path. */
  answer(exchange: Exchange): Answer | Promise<Answer> | undefined;
}

function isAggregated({ parameters: { g, v, as } }: MediaType): boolean {
  return g === 'apidiscovery.k8s.io' && as === 'APIGroupDiscoveryList' && aggregatedVersions.includes(v ?? '');
}

export interface DocumentsOptions {
  readonly kinds: LiveKinds;
  readonly aggregated: Pick<AggregatedApis, 'view' | 'published'>;
  /** Returns this server's `host:port`, which legacy discovery reports to old clients. */
  readonly address: () => string;
}

/**
 * Returns a function that returns the current documents. They are regenerated when the served kinds or the aggregated
 * APIs have changed.
 */
export function liveDocuments(options: DocumentsOptions): () => Documents {
  const { kinds, aggregated } = options;
  // The OpenAPI documents are slow to generate, so they are rebuilt only when the kinds change and not when an
  // aggregated API changes.
  const openApi = derivedFromKinds(kinds, (registry) => ({
    v2: createOpenApiV2(registry.kinds),
    v3: createOpenApiV3(registry.kinds),
  }));
  let made: { readonly from: KindRegistry; readonly view: ApiView; readonly documents: Documents } | undefined;
  return () => {
    const [from, { view }] = [kinds.current, aggregated];
    if (made?.from !== from || made.view !== view) {
      made = { from, view, documents: createDocuments(options, openApi()) };
    }
    return made.documents;
  };
}

function createDocuments(
  { kinds: { current }, aggregated: others, address }: DocumentsOptions,
  openApi: { readonly v2: OpenApiV2; readonly v3: OpenApiV3 },
): Documents {
  const { kinds } = current;
  const { view } = others;
  const named = servedGroups(kinds, view);
  const aggregated = {
    '/api': new Map(aggregatedVersions.map((version) => [version, groupDiscovery('core', version)])),
    '/apis': new Map(aggregatedVersions.map((version) => [version, groupDiscovery('named', version)])),
  };

  function groupDiscovery(which: 'core' | 'named', version: string): Document {
    const items = which === 'named' ? named : groupDiscoveryList(kinds, 'core').items;
    return createDocument(
      apiObjectJson({ ...groupDiscoveryList([], which), items, apiVersion: `apidiscovery.k8s.io/${version}` }),
    );
  }

  const root = (exchange: Exchange, path: '/api' | '/apis'): Answer => {
    for (const accepted of parseAccept(exchange.request.headers.accept)) {
      if (!isJson(accepted)) continue;
      const version = accepted.parameters['v'] ?? '';
      const document = isAggregated(accepted) ? aggregated[path].get(version) : undefined;
      const type = `${jsonType};g=apidiscovery.k8s.io;v=${version};as=APIGroupDiscoveryList`;
      if (document) return documentAnswer(document, exchange, type);
      if (accepted.parameters['as'] === undefined) break;
    }
    return apiObjectAnswer(path === '/api' ? apiVersions(address()) : apiGroupList(named), { vary: 'Accept' });
  };

  return {
    answer(exchange) {
      const path = exchange.url.pathname.replace(/(.)\/$/, '$1');
      if (path === '/api' || path === '/apis') return root(exchange, path);
      if (path === '/openapi/v2') return others.published().then((published) => openApi.v2(exchange, published));
      if (path === '/openapi/v3' || path.startsWith('/openapi/v3/')) return openApi.v3(exchange, path, view.aggregated);
      return legacyAnswer(path);
    },
  };

  function legacyAnswer(path: string): Answer | undefined {
    const match = /^\/(?:api|apis\/([^/]+))(?:\/([^/]+))?$/.exec(path);
    if (!match) return undefined;
    const [, group = '', version] = match;
    const document =
      version === undefined
        ? apiGroup(named, group)
        : apiResourceList(kinds, group === '' ? version : `${group}/${version}`);
    return document ? apiObjectAnswer(document) : undefined;
  }
}
