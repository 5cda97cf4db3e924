/** OpenAPI v2: the one document of `/openapi/v2`, from which kubectl before 1.29 validates. */
import type { Kind } from '../../kind.ts';
import type { Descriptions } from '../descriptions.ts';
import { protocolModels, publishedInfo, publishedModels } from '../published-models.ts';
import { toOpenApiV2Definition, scalarDefinitions } from './definitions.ts';
import { buildOpenApiV2Paths } from './paths.ts';
import type { OpenApiV2Document } from './shape.ts';

/** The document of all `kinds`. */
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
