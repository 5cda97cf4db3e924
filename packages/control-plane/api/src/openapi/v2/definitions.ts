/**
 * Converts Flotilla's internal schemas to OpenAPI v2 definitions. As in Kubernetes, v2 definitions declare no defaults.
 * Kubernetes clients reject `allOf` and `oneOf` in v2, so a scalar that accepts several JSON types is published as a
 * string.
 */
import type { Schema } from '../../schema/schema.ts';
import { type DescribedModel, descriptionField } from '../descriptions.ts';
import { fieldExtensions, modelExtensions } from '../extensions.ts';
import type { PublishedModel } from '../published-models.ts';
import { isNamedScalar, namedScalars, plainScalars } from '../scalars.ts';
import type { OpenApiV2Schema } from './shape.ts';

/** The definitions of the named scalar types, such as Quantity and Time. */
export const scalarDefinitions: Readonly<Record<string, OpenApiV2Schema>> = Object.fromEntries(
  Object.values(namedScalars).map(({ name, description, format }) => [
    name,
    { description, type: 'string', ...(format !== undefined && { format }) },
  ]),
);

export function definitionReference(name: string): OpenApiV2Schema {
  return { $ref: `#/definitions/${name}` };
}

function schemaOf(schema: Schema): OpenApiV2Schema {
  switch (schema.type) {
    case 'model':
      return definitionReference(schema.name);
    case 'list':
      return { type: 'array', items: schemaOf(schema.items) };
    case 'map':
      return { type: 'object', additionalProperties: schemaOf(schema.values) };
    default:
      return isNamedScalar(schema.type)
        ? definitionReference(namedScalars[schema.type].name)
        : plainScalars[schema.type];
  }
}

/**
 * Like `schemaOf`, but publishes raw values without a type. This is for the schema inside a CustomResourceDefinition,
 * where values such as `default` and `enum` may have any type.
 */
function untypedOf(schema: Schema): OpenApiV2Schema {
  if (schema.type === 'raw') return {};
  if (schema.type === 'list') return { type: 'array', items: untypedOf(schema.items) };
  return schema.type === 'map' ? { type: 'object', additionalProperties: untypedOf(schema.values) } : schemaOf(schema);
}

function propertyOf(field: DescribedModel['fields'][string], { name }: PublishedModel['model']): OpenApiV2Schema {
  const schema = name.endsWith('.JSONSchemaProps') ? untypedOf(field.schema) : schemaOf(field.schema);
  return { ...descriptionField(field), ...schema, ...fieldExtensions(field.merging) };
}

export function toOpenApiV2Definition({ model, gvks, own }: PublishedModel): OpenApiV2Schema {
  if (own) return { ...own.v2(), ...modelExtensions(model, gvks) };
  const entries = Object.entries(model.fields);
  const required = entries.filter(([, field]) => field.required).map(([name]) => name);
  return {
    ...descriptionField(model),
    type: 'object',
    ...(required.length > 0 && { required }),
    properties: Object.fromEntries(entries.map(([name, field]) => [name, propertyOf(field, model)])),
    ...modelExtensions(model, gvks),
  };
}
