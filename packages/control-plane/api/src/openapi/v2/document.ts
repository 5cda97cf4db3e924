/** Builds the single OpenAPI v2 document served at `/openapi/v2`. kubectl before 1.29 uses it for validation. */
import type { Kind } from '../../kind.ts';
import type { Steps } from '../../steps.ts';
import type { Descriptions } from '../descriptions.ts';
import { protocolModels, publishedInfo, publishedPaths, publishedSchemas } from '../published-models.ts';
import { toOpenApiV2Definition, scalarDefinitions } from './definitions.ts';
import { buildOpenApiV2Paths } from './paths.ts';
import type { OpenApiV2Document } from './shape.ts';

/** Builds the OpenAPI v2 document that describes all `kinds`. */
export function* openApiV2Document(kinds: readonly Kind[], descriptions: Descriptions): Steps<OpenApiV2Document> {
  const definitions = yield* publishedSchemas(kinds, descriptions, toOpenApiV2Definition);
  return {
    swagger: '2.0',
    info: publishedInfo,
    paths: yield* publishedPaths(kinds, buildOpenApiV2Paths),
    definitions: { ...definitions, ...scalarDefinitions, ...protocolModels },
  };
}
