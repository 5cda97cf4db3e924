/**
 * Serves the OpenAPI v3 index at `/openapi/v3` and the document of each group version under it. Each document is
 * generated on its first request.
 */
import { type Kind, apiVersionOf, openApiPath, unknownResource } from '@flotilla/api';
import type { AggregatedVersion } from '../aggregation/api-view.ts';
import type { Answer, Exchange } from '../http/exchange.ts';
import { type Document, contentHash, documentAnswer, jsonDocument } from './document.ts';
import { type IndexPaths, generateDocument, indexPaths } from './openapi-index.ts';

/**
 * Serves the OpenAPI v3 index or the document of one group version.
 * @param path the request path, without a trailing slash.
 */
export type OpenApiV3 = (exchange: Exchange, path: string, aggregated: readonly AggregatedVersion[]) => Promise<Answer>;

/**
 * Creates the OpenAPI v3 handler. The index also lists the documents of aggregated servers, but those servers serve the
 * documents themselves.
 */
export function createOpenApiV3(kinds: readonly Kind[]): OpenApiV3 {
  let index: Promise<IndexPaths> | undefined;
  const documents = new Map<string, Promise<Document | undefined>>();
  const apiVersions = new Map<string, string>(
    kinds.map(({ apiVersion }) => [`/openapi/v3/${openApiPath(apiVersion)}`, apiVersion]),
  );

  const fullIndex = async (aggregated: readonly AggregatedVersion[]): Promise<Document> => {
    const paths = await (index ??= indexPaths(kinds));
    const others = aggregated.flatMap(({ group, version, openApiUrl }) =>
      openApiUrl === undefined
        ? []
        : [[openApiPath(apiVersionOf({ group, version })), { serverRelativeURL: openApiUrl }] as const],
    );
    return jsonDocument({ paths: { ...paths, ...Object.fromEntries(others) } });
  };
  const find = async (path: string): Promise<Document> => {
    const apiVersion = apiVersions.get(path);
    if (apiVersion !== undefined && !documents.has(path)) documents.set(path, generateDocument(kinds, apiVersion));
    const document = await documents.get(path);
    if (!document) throw unknownResource();
    return document;
  };

  return async (exchange, path, aggregated) => {
    if (path === '/openapi/v3') return documentAnswer(await fullIndex(aggregated), exchange);
    const document = await find(path);
    const hash = exchange.url.searchParams.get('hash');
    // A URL with the current hash may be cached for ever. An outdated hash is redirected to the current one.
    if (hash !== null && hash !== contentHash(document)) {
      return { code: 301, headers: { location: `${path}?hash=${contentHash(document)}` }, body: '' };
    }
    const answer = documentAnswer(document, exchange);
    if (hash === null) return answer;
    return { ...answer, headers: { ...answer.headers, 'cache-control': 'public, immutable, max-age=31536000' } };
  };
}
