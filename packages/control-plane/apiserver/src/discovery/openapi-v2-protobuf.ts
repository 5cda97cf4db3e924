/**
 * Encodes an OpenAPI v2 document as protobuf. The structure mirrors the JSON: maps become lists of name-value pairs in
 * the same order, and the value of each extension is embedded as YAML (written as JSON, which is valid YAML).
 */
import { stringifyExactJson } from '@flotilla/base';
import type {
  OpenApiV2Document,
  OpenApiV2Operation,
  OpenApiV2Parameter,
  OpenApiV2PathItem,
  OpenApiV2Response,
  OpenApiV2Schema,
  Steps,
} from '@flotilla/api';
import { openapi } from '@flotilla/wire/openapi';

const { v2 } = openapi;

/**
 * The input type of a protobuf message's `encode`. It is used instead of protobufjs' message types, which also require
 * the members that decoding adds.
 */
type Message<T> = T extends { encode(message: infer M, ...rest: never): unknown } ? M : never;
type Named<T> = { readonly name: string; readonly value: T }[];

/** The tags of the fields 8 and 9 of `Document`. */
const tags = { paths: (8 << 3) | 2, definitions: (9 << 3) | 2 };

/** Returns the pieces of the encoded document. Each path and each definition is encoded in a step. */
export function* encodeOpenApiV2({
  swagger,
  info,
  paths,
  definitions,
}: OpenApiV2Document): Steps<readonly Uint8Array[]> {
  return [
    v2.Document.encode({ swagger, info: { ...info } }).finish(),
    ...(yield* embedded(tags.paths, paths, (name, item) =>
      v2.Paths.encode({ path: [{ name, value: pathItem(item) }] }),
    )),
    ...(yield* embedded(tags.definitions, definitions, (name, one) =>
      v2.Definitions.encode({ additional_properties: [{ name, value: schema(one) }] }),
    )),
  ];
}

/** Encodes a field whose message is a list of named values. */
function* embedded<T>(
  tag: number,
  values: Readonly<Record<string, T>>,
  encode: (name: string, value: T) => { finish(): Uint8Array },
): Steps<readonly Uint8Array[]> {
  const pieces: Uint8Array[] = [];
  for (const [name, value] of Object.entries(values)) {
    pieces.push(encode(name, value).finish());
    yield;
  }
  const length = pieces.reduce((sum, piece) => sum + piece.length, 0);
  return [v2.Document.encode({}).uint32(tag).uint32(length).finish(), ...pieces];
}

function named<T, M>(values: Readonly<Record<string, T>>, encode: (value: T) => M): Named<M> {
  return Object.entries(values).map(([name, value]) => ({ name, value: encode(value) }));
}

function extensions(source: OpenApiV2Schema | OpenApiV2Operation): Named<{ readonly yaml: string }> {
  const all = Object.entries(source) as [string, unknown][];
  return all
    .filter(([name]) => name.startsWith('x-'))
    .map(([name, value]) => ({ name, value: { yaml: stringifyExactJson(value) } }));
}

function pathItem({
  get,
  put,
  post,
  delete: remove,
  patch,
  parameters,
}: OpenApiV2PathItem): Message<typeof v2.PathItem> {
  return {
    ...(get && { get: operation(get) }),
    ...(put && { put: operation(put) }),
    ...(post && { post: operation(post) }),
    ...(remove && { delete: operation(remove) }),
    ...(patch && { patch: operation(patch) }),
    parameters: parameters.map(parameter),
  };
}

function operation(source: OpenApiV2Operation): Message<typeof v2.Operation> {
  return {
    tags: [...source.tags],
    description: source.description,
    operation_id: source.operationId,
    produces: [...source.produces],
    consumes: [...source.consumes],
    parameters: source.parameters.map(parameter),
    responses: { response_code: named(source.responses, (one) => ({ response: response(one) })) },
    schemes: [...source.schemes],
    vendor_extension: extensions(source),
  };
}

function parameter(source: OpenApiV2Parameter): Message<typeof v2.ParametersItem> {
  if (source.in === 'body') {
    const { schema: body, ...rest } = source;
    return { parameter: { body_parameter: { ...rest, schema: schema(body) } } };
  }
  const { uniqueItems, ...rest } = source;
  const plain = { ...rest, unique_items: uniqueItems };
  return {
    parameter: {
      non_body_parameter:
        source.in === 'query' ? { query_parameter_sub_schema: plain } : { path_parameter_sub_schema: plain },
    },
  };
}

function response({ description, schema: body }: OpenApiV2Response): Message<typeof v2.Response> {
  return { description, ...(body && { schema: { schema: schema(body) } }) };
}

/**
 * Maximum nesting depth of an encoded schema. protobufjs rejects messages that are nested 100 deep, and each schema
 * level uses up to three message levels.
 */
const schemaDepthMax = 28;

/**
 * Converts a schema to its protobuf message. A part that is nested too deeply is replaced by an empty schema, which
 * accepts any value, so that one CustomResourceDefinition cannot break the whole document.
 */
function schema(source: OpenApiV2Schema, depth = 0): Message<typeof v2.Schema> {
  if (depth > schemaDepthMax) return {};
  const inner = (part: OpenApiV2Schema): Message<typeof v2.Schema> => schema(part, depth + 1);
  const { $ref, description, type, format, required, items, additionalProperties, properties } = source;
  return {
    ...($ref !== undefined && { _ref: $ref }),
    ...(description !== undefined && { description }),
    ...(type !== undefined && { type: { value: [type] } }),
    ...(format !== undefined && { format }),
    ...(required && { required: [...required] }),
    ...(items && { items: { schema: [inner(items)] } }),
    ...(additionalProperties && { additional_properties: { schema: inner(additionalProperties) } }),
    ...(properties && { properties: { additional_properties: named(properties, inner) } }),
    vendor_extension: extensions(source),
  };
}
