/** Builds the single OpenAPI v2 document served at `/openapi/v2`. kubectl before 1.29 uses it for validation. */
import type { Kind } from '../../kind.ts';
import type { Descriptions } from '../descriptions.ts';
import { protocolModels, publishedInfo, publishedModels } from '../published-models.ts';
import { toOpenApiV2Definition, scalarDefinitions } from './definitions.ts';
import { buildOpenApiV2Paths } from './paths.ts';
import type { OpenApiV2Document } from './shape.ts';

/** Builds the OpenAPI v2 document that describes all `kinds`. */
export function openApiV2Document(kinds: readonly Kind[], descriptions: Descriptions): OpenApiV2Document {
  const definitions = publishedModels(kinds, descriptions).map(
    (model) => [model.model.name, toOpenApiV2Definition(model)] as const,
  );
  return {
    swagger: '2.0',
    info: publishedInfo,
    paths: Object.fromEntries(kinds.flatMap((kind) => Object.entries(buildOpenApiV2Paths(kind)))),
    definitions: { ...Object.fromEntries(definitions), ...scalarDefinitions, ...protocolModels },
  };
}
