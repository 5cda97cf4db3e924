/**
 * Renders the paths of a kind in OpenAPI v2 format. In v2, the request body is a parameter, and each operation lists
 * its media types in `consumes` and `produces`.
 */
import type { Kind } from '../../kind.ts';
import { pathsIn } from '../dialect.ts';
import { type Body, type Operation, type Parameter, jsonType, textType } from '../operations.ts';
import { definitionReference } from './definitions.ts';
import type {
  OpenApiV2BodyParameter,
  OpenApiV2Operation,
  OpenApiV2PathItem,
  OpenApiV2PlainParameter,
  OpenApiV2Response,
} from './shape.ts';

const anyType = '*/*';

function parameterOf({ name, in: place, type, description }: Parameter): OpenApiV2PlainParameter {
  return { name, in: place, description, ...(place === 'path' && { required: true }), type, uniqueItems: true };
}

function bodyParameter({ model, required }: Body): OpenApiV2BodyParameter {
  return { name: 'body', in: 'body', ...(required && { required }), schema: definitionReference(model) };
}

function requestOf({
  parameters,
  body,
  answer,
}: Operation): Pick<OpenApiV2Operation, 'consumes' | 'produces' | 'schemes' | 'parameters'> {
  return {
    consumes: body ? body.contentTypes : [anyType],
    produces: [answer === undefined ? textType : jsonType],
    schemes: ['https'],
    parameters: [...(body ? [bodyParameter(body)] : []), ...parameters.map(parameterOf)],
  };
}

function answerOf({ answer }: Operation): Pick<OpenApiV2Response, 'schema'> {
  return { schema: answer === undefined ? { type: 'string' } : definitionReference(answer) };
}

/** Returns the OpenAPI v2 path items of a kind, keyed by URL path. */
export function buildOpenApiV2Paths(kind: Kind): Readonly<Record<string, OpenApiV2PathItem>> {
  return pathsIn({ parameter: parameterOf, request: requestOf, answer: answerOf }, kind);
}
