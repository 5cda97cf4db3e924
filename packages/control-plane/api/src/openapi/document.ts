/** Builds the OpenAPI v3 documents. There is one document for each API group version. */
import type { Kind } from '../kind.ts';
import type { Steps } from '../steps.ts';
import type { Descriptions } from './descriptions.ts';
import { groupVersionRoot } from './operations.ts';
import { buildOpenApiV3Paths } from './paths.ts';
import { protocolModels, publishedInfo, publishedPaths, publishedSchemas } from './published-models.ts';
import { toOpenApiV3Component, scalarComponents, type OpenApiSchema } from './schemas.ts';

interface OpenApiDocument {
  readonly openapi: '3.0.0';
  readonly info: { readonly title: string; readonly version: string };
  readonly paths: Readonly<Record<string, OpenApiSchema>>;
  readonly components: { readonly schemas: Readonly<Record<string, OpenApiSchema>> };
}

/**
 * Builds the OpenAPI v3 document for an `apiVersion` such as `v1` or `apps/v1`. Returns undefined if that version is
 * not served.
 */
export function* openApiDocument(
  kinds: readonly Kind[],
  apiVersion: string,
  descriptions: Descriptions,
): Steps<OpenApiDocument | undefined> {
  const members = kinds.filter((kind) => kind.apiVersion === apiVersion);
  if (members.length === 0) return undefined;
  const schemas = yield* publishedSchemas(members, descriptions, toOpenApiV3Component);
  return {
    openapi: '3.0.0',
    info: publishedInfo,
    paths: yield* publishedPaths(members, buildOpenApiV3Paths),
    components: { schemas: { ...schemas, ...scalarComponents, ...protocolModels } },
  };
}

/**
 * Returns the name of an OpenAPI document as it appears in the index and in its URL, for example `api/v1` or
 * `apis/apps/v1`.
 */
export function openApiPath(apiVersion: string): string {
  return groupVersionRoot(apiVersion).slice(1);
}
