/** Builds the OpenAPI v3 documents. There is one document for each API group version. */
import { createHash } from 'node:crypto';
import type { Kind } from '../kind.ts';
import type { Descriptions } from './descriptions.ts';
import { groupVersionRoot } from './operations.ts';
import { buildOpenApiV3Paths } from './paths.ts';
import { protocolModels, publishedInfo, publishedModels } from './published-models.ts';
import { toOpenApiV3Component, scalarComponents, type OpenApiSchema } from './schemas.ts';

export interface OpenApiDocument {
  readonly openapi: '3.0.0';
  readonly info: { readonly title: string; readonly version: string };
  readonly paths: Readonly<Record<string, OpenApiSchema>>;
  readonly components: { readonly schemas: Readonly<Record<string, OpenApiSchema>> };
}

/**
 * Builds the OpenAPI v3 document for an `apiVersion` such as `v1` or `apps/v1`. Returns undefined if that version is
 * not served.
 */
export function openApiDocument(
  kinds: readonly Kind[],
  apiVersion: string,
  descriptions: Descriptions,
): OpenApiDocument | undefined {
  const members = kinds.filter((kind) => kind.apiVersion === apiVersion);
  if (members.length === 0) return undefined;
  const components = publishedModels(members, descriptions).map(
    (model) => [model.model.name, toOpenApiV3Component(model)] as const,
  );
  return {
    openapi: '3.0.0',
    info: publishedInfo,
    paths: Object.assign({}, ...members.map(buildOpenApiV3Paths)) as OpenApiDocument['paths'],
    components: { schemas: { ...Object.fromEntries(components), ...scalarComponents, ...protocolModels } },
  };
}

/**
 * Returns the name of an OpenAPI document as it appears in the index and in its URL, for example `api/v1` or
 * `apis/apps/v1`.
 */
export function openApiPath(apiVersion: string): string {
  return groupVersionRoot(apiVersion).slice(1);
}

/** Returns the hash of an OpenAPI document's content, which is part of the document's URL. */
export function openApiHash(document: OpenApiDocument): string {
  return createHash('sha256').update(JSON.stringify(document)).digest('hex').toUpperCase();
}
