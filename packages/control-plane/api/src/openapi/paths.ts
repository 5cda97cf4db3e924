/** Renders the paths of a kind in OpenAPI v3 format. */
import type { Kind } from '../kind.ts';
import { pathsIn } from './dialect.ts';
import { type Body, type Operation, type Parameter, jsonType, textType } from './operations.ts';
import { schemaReference, type OpenApiSchema } from './schemas.ts';

function parameterOf({ name, in: place, type, description }: Parameter): OpenApiSchema {
  return {
    name,
    in: place,
    ...(place === 'path' && { required: true }),
    description,
    schema: { type, uniqueItems: true },
  };
}

function requestBody({ contentTypes, model, required }: Body): OpenApiSchema {
  const content = Object.fromEntries(contentTypes.map((type) => [type, { schema: schemaReference(model) }]));
  return { content, ...(required && { required }) };
}

/** Go clients drop an empty list when they encode a document, which then differs from the one that they decoded. */
function withoutEmptyParameters(whole: { readonly parameters: readonly OpenApiSchema[] }): OpenApiSchema {
  const { parameters, ...rest } = whole;
  return parameters.length > 0 ? whole : rest;
}

function requestOf({ parameters, body }: Operation): OpenApiSchema {
  return withoutEmptyParameters({
    parameters: parameters.map(parameterOf),
    ...(body && { requestBody: requestBody(body) }),
  });
}

function answerOf({ answer }: Operation): OpenApiSchema {
  if (answer === undefined) return { content: { [textType]: { schema: { type: 'string' } } } };
  return { content: { [jsonType]: { schema: schemaReference(answer) } } };
}

/** Returns the OpenAPI v3 path items of a kind, keyed by URL path. */
export function buildOpenApiV3Paths(kind: Kind): Readonly<Record<string, OpenApiSchema>> {
  const paths = pathsIn({ parameter: parameterOf, request: requestOf, answer: answerOf }, kind);
  return Object.fromEntries(Object.entries(paths).map(([path, item]) => [path, withoutEmptyParameters(item)]));
}
