/**
 * Serves the OpenAPI v3 index at `/openapi/v3` and the document of each group version under it. Each document is
 * generated on its first request.
 */
import {
  type Kind,
  apiVersionOf,
  loadDescriptions,
  openApiDocument,
  openApiHash,
  openApiPath,
  unknownResource,
} from '@flotilla/api';
import type { AggregatedVersion } from '../aggregation/api-view.ts';
import type { Answer, Exchange } from '../http/exchange.ts';
import { type Document, documentAnswer, jsonDocument } from './document.ts';
import { type IndexPaths, indexPaths } from './openapi-index.ts';

/**
 * Serves the OpenAPI v3 index or the document of one group version.
 * @param path the request path, without a trailing slash.
 */
export type OpenApiV3 = (exchange: Exchange, path: string, aggregated: readonly AggregatedVersion[]) => Promise<Answer>;

interface TaggedDocument extends Document {
  /** The content hash that is used in the `hash` query parameter of the document's URL. */
  readonly hash: string;
}

/**
 * Creates the OpenAPI v3 handler. The index also lists the documents of aggregated servers, but those servers serve the
 * documents themselves.
 */
export function createOpenApiV3(kinds: readonly Kind[]): OpenApiV3 {
  let index: Promise<IndexPaths> | undefined;
  const documents = new Map<string, TaggedDocument>();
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
  const find = async (path: string): Promise<TaggedDocument> => {
    const known = documents.get(path);
    if (known) return known;
    const apiVersion = apiVersions.get(path);
    if (apiVersion === undefined) throw unknownResource();
    const content = openApiDocument(kinds, apiVersion, await loadDescriptions());
    if (!content) throw unknownResource();
    const made = { ...jsonDocument(content), hash: openApiHash(content) };
    documents.set(path, made);
    return made;
  };

  return async (exchange, path, aggregated) => {
    if (path === '/openapi/v3') return documentAnswer(await fullIndex(aggregated), exchange);
    const document = await find(path);
    const hash = exchange.url.searchParams.get('hash');
    // A URL with the current hash may be cached for ever. An outdated hash is redirected to the current one.
    if (hash !== null && hash !== document.hash) {
      return { code: 301, headers: { location: `${path}?hash=${document.hash}` }, body: '' };
    }
    const answer = documentAnswer(document, exchange);
    if (hash === null) return answer;
    return { ...answer, headers: { ...answer.headers, 'cache-control': 'public, immutable, max-age=31536000' } };
  };
}
