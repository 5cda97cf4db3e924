/**
 * Converts a CRD's schema to a `Model`, the field description that built-in kinds also have. Server-side apply uses the
 * model to track field ownership.
 */
import type { KubeObject } from '../../object.ts';
import { type Content, lazyModel, loadModel } from '../../schema/model-of.ts';
import {
  type Field,
  type Merging,
  type Model,
  type PublishedSchema,
  type Schema,
  anyObject,
  anything,
} from '../../schema/schema.ts';
import { type JsonSchema, entrySchema, isEmbedded, keepsUnknownFields } from '../schema/json-schema.ts';

type Fields = Readonly<Record<string, Field>>;

const plain = { required: false, filled: false, merging: {} } as const;
const typeFields: Fields = {
  apiVersion: { schema: { type: 'string' }, ...plain },
  kind: { schema: { type: 'string' }, ...plain },
};
const objectFields = loadModel('apiextensions/v1', 'CustomResourceDefinition').fields;

function mergingOf(schema: JsonSchema): Merging {
  const listType = schema['x-kubernetes-list-type'] as Merging['listType'];
  const mapKeys = schema['x-kubernetes-list-map-keys'];
  const mapType = schema['x-kubernetes-map-type'] as Merging['mapType'];
  return { ...(listType && { listType }), ...(mapKeys && { mapKeys }), ...(mapType && { mapType }) };
}

/**
 * Whether server-side apply accepts unknown fields in an object. As in Kubernetes, it accepts them in an object with
 * `x-kubernetes-preserve-unknown-fields` and in all objects nested below that one. Pruning later removes the unknown
 * fields of the nested objects.
 */
type Unknown = 'taken' | 'refused';

function unknownIn(schema: JsonSchema, above: Unknown): Unknown {
  return keepsUnknownFields(schema) ? 'taken' : above;
}

function fieldOf(schema: JsonSchema, above: Unknown): Field {
  return { schema: schemaOf(schema, above), ...plain, merging: mergingOf(schema), initial: schema.default };
}

const scalars = { string: 'string', integer: 'int64', number: 'double', boolean: 'boolean' } as const;

function schemaOf(schema: JsonSchema, above: Unknown): Schema {
  const unknown = unknownIn(schema, above);
  const { type, items } = schema;
  // An int-or-string has no single type, so server-side apply accepts any value.
  if (schema['x-kubernetes-int-or-string'] === true) return anything;
  if (type === 'array') {
    return {
      type: 'list',
      items: items ? schemaOf(items, unknown) : anything,
      ...(items && { merging: mergingOf(items) }),
    };
  }
  // For server-side apply, a string with a format may also be an integer.
  if (type === 'string' && schema.format !== undefined && schema.format !== 'byte') return { type: 'intOrString' };
  if (type === 'string' || type === 'integer' || type === 'number' || type === 'boolean')
    return { type: scalars[type] };
  const isOpen = schema.additionalProperties === true;
  const entries = entrySchema(schema);
  // An atomic map is modeled as an ordinary map here. Its `x-kubernetes-map-type` is recorded in the `merging` of the
  // field, list or map that contains it.
  if (!schema.properties && !isEmbedded(schema)) {
    if (entries) return { type: 'map', values: schemaOf(entries, unknown), merging: mergingOf(entries) };
    if (isOpen) return { type: 'map', values: anything };
    return type === 'object' ? anyObject : anything;
  }
  return lazyModel('', () => ({
    atomic: schema['x-kubernetes-map-type'] === 'atomic',
    fields: {
      ...(isEmbedded(schema) && {
        ...typeFields,
        ...(objectFields['metadata'] && { metadata: objectFields['metadata'] }),
      }),
      ...fieldsOf(schema, unknown),
    },
    ...((isOpen || unknown === 'taken') && { others: anything }),
  }));
}

function fieldsOf({ properties = {} }: JsonSchema, unknown: Unknown): Fields {
  return Object.fromEntries(Object.entries(properties).map(([name, schema]) => [name, fieldOf(schema, unknown)]));
}

/**
 * Builds the `Model` of one CRD version from its schema.
 * @param name the model's name in OpenAPI documents, such as `com.example.stable.v1.CronTab`
 */
export function customModel(
  name: string,
  schema: JsonSchema | undefined,
  published: PublishedSchema,
): Model<KubeObject> {
  const metadata = objectFields['metadata'];
  const read = (): Content => ({
    atomic: false,
    fields: {
      ...(schema && fieldsOf(schema, unknownIn(schema, 'refused'))),
      ...typeFields,
      ...(metadata && { metadata }),
    },
    ...((!schema || keepsUnknownFields(schema)) && { others: anything }),
  });
  return lazyModel(name, read, published);
}
