/** Converts Flotilla's internal schemas to OpenAPI v3 component schemas. */
import type { Schema } from '../schema/schema.ts';
import { type DescribedModel, descriptionField } from './descriptions.ts';
import { fieldExtensions, modelExtensions } from './extensions.ts';
import type { PublishedModel } from './published-models.ts';
import { type ScalarDefinition, isNamedScalar, namedScalars, plainScalars } from './scalars.ts';

export type OpenApiSchema = Readonly<Record<string, unknown>>;

/** The component schemas of the named scalar types, such as Quantity and Time. */
export const scalarComponents: Readonly<Record<string, OpenApiSchema>> = Object.fromEntries(
  Object.values(namedScalars).map((definition) => [definition.name, scalarComponent(definition)]),
);

function scalarComponent({ description, types, format }: ScalarDefinition): OpenApiSchema {
  const [type] = types;
  const shape = types.length > 1 ? { oneOf: types.map((one) => ({ type: one })) } : { type };
  return { description, ...shape, ...(format !== undefined && { format }) };
}

export function schemaReference(name: string): OpenApiSchema {
  return { $ref: `#/components/schemas/${name}` };
}

/**
 * Returns the zero-value `default` that the OpenAPI documents of Kubernetes declare for list items, map values and
 * required fields.
 */
function zeroOf(schema: Schema): OpenApiSchema {
  if (schema.type === 'model') return { default: {} };
  if (schema.type === 'string') return { default: '' };
  if (schema.type === 'int32' || schema.type === 'int64') return { default: 0 };
  return schema.type === 'boolean' ? { default: false } : {};
}

function schemaOf(schema: Schema): OpenApiSchema {
  switch (schema.type) {
    case 'model':
      return schemaReference(schema.name);
    case 'list':
      return { type: 'array', items: itemOf(schema.items) };
    case 'map':
      return { type: 'object', additionalProperties: itemOf(schema.values) };
    default:
      return isNamedScalar(schema.type)
        ? schemaReference(namedScalars[schema.type].name)
        : { ...plainScalars[schema.type] };
  }
}

/**
 * Returns the schema of a list item or map value. A reference to a model is wrapped in `allOf`, because OpenAPI v3
 * allows no other keywords next to `$ref`.
 */
function itemOf(schema: Schema): OpenApiSchema {
  const inner = schemaOf(schema);
  return '$ref' in inner && schema.type === 'model'
    ? { allOf: [inner], ...zeroOf(schema) }
    : { ...inner, ...zeroOf(schema) };
}

function propertyOf(field: DescribedModel['fields'][string]): OpenApiSchema {
  const { schema, required, filled, merging } = field;
  const inner = schemaOf(schema);
  const shape = '$ref' in inner ? { allOf: [inner] } : inner;
  const zero = required || (filled && schema.type === 'model') ? zeroOf(schema) : {};
  return { ...descriptionField(field), ...shape, ...zero, ...fieldExtensions(merging) };
}

export function toOpenApiV3Component({ model, gvks, own }: PublishedModel): OpenApiSchema {
  if (own) return { ...own.v3(), ...modelExtensions(model, gvks) };
  const entries = Object.entries(model.fields);
  const required = entries.filter(([, field]) => field.required).map(([name]) => name);
  return {
    ...descriptionField(model),
    type: 'object',
    ...(required.length > 0 && { required }),
    ...(entries.length > 0 && {
      properties: Object.fromEntries(entries.map(([name, field]) => [name, propertyOf(field)])),
    }),
    ...modelExtensions(model, gvks),
  };
}
