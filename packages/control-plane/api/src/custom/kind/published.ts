/** The OpenAPI schema of a custom resource: the schema of its definition, and the fields that every object has. */
import type { PublishedSchema } from '../../schema/schema.ts';
import { loadModel } from '../../schema/model-of.ts';
import { type JsonSchema, isEmbedded, keepsUnknownFields } from '../schema/json-schema.ts';

type Keywords = Readonly<Record<string, unknown>>;

const metadataName = loadModel('meta/v1', 'ObjectMeta').name;
const texts = {
  apiVersion: 'The version of the schema that the object is written in.',
  kind: 'The type of the object.',
  metadata: 'What every object has: its name, labels, owners and the like.',
} as const;

/** The fields that no schema of a custom resource has to name. */
function typeProperties(reference: Keywords): Keywords {
  return {
    apiVersion: { description: texts.apiVersion, type: 'string' },
    kind: { description: texts.kind, type: 'string' },
    metadata: { description: texts.metadata, ...reference },
  };
}

/** The schema with a new version of each schema that describes a part of the value. */
function withParts(schema: JsonSchema, write: (inner: JsonSchema) => Keywords): Keywords {
  const { items, properties, additionalProperties } = schema;
  return {
    ...schema,
    ...(items && { items: write(items) }),
    ...(properties && {
      properties: Object.fromEntries(Object.entries(properties).map(([name, inner]) => [name, write(inner)])),
    }),
    ...(typeof additionalProperties === 'object' && { additionalProperties: write(additionalProperties) }),
  };
}

function embeddedKeywords(schema: JsonSchema, keywords: Keywords, reference: Keywords): Keywords {
  if (!isEmbedded(schema)) return keywords;
  const required = [...new Set([...(schema.required ?? []), 'kind', 'apiVersion'])];
  return {
    ...keywords,
    properties: { ...(keywords['properties'] as Keywords), ...typeProperties(reference) },
    required,
  };
}

const intOrString = [{ type: 'integer' }, { type: 'string' }];

function keywordsV3(schema: JsonSchema): Keywords {
  const keywords = embeddedKeywords(schema, withParts(schema, keywordsV3), referenceV3);
  if (schema['x-kubernetes-int-or-string'] !== true || schema.anyOf) return keywords;
  return { ...keywords, anyOf: intOrString };
}

/** The schema for clients of OpenAPI v2. They refuse combinations, and values that they can't check, so the schema says less. */
function keywordsV2(schema: JsonSchema): Keywords {
  const { allOf: _, anyOf: _any, oneOf: _one, not: _not, nullable, required = [], ...plain } = schema;
  const { type, items, properties = {}, ...rest } = plain;
  const isOpen = keepsUnknownFields(schema);
  const hasParts = nullable !== true && !isOpen;
  const isTyped =
    nullable !== true && !(isOpen && type === 'object') && (type !== 'array' || (hasParts && items !== undefined));
  const needed = required.filter((name) => properties[name]?.nullable !== true);
  const told: JsonSchema = {
    ...rest,
    ...(isTyped && type !== undefined && { type }),
    ...(hasParts && { items, properties: Object.keys(properties).length > 0 ? properties : undefined }),
    ...(needed.length > 0 && { required: needed }),
  };
  const keywords = withParts(told, keywordsV2);
  return isOpen ? keywords : embeddedKeywords(schema, keywords, referenceV2);
}

const referenceV3: Keywords = { allOf: [{ $ref: `#/components/schemas/${metadataName}` }] };
const referenceV2: Keywords = { $ref: `#/definitions/${metadataName}` };

/** @param schema absent where nothing is known of the objects. */
export function publishedSchema(schema: JsonSchema | undefined): PublishedSchema {
  const whole = (keywords: Keywords, reference: Keywords): Keywords => ({
    ...keywords,
    type: 'object',
    properties: { ...(keywords['properties'] as Keywords | undefined), ...typeProperties(reference) },
  });
  return {
    v2: () => (schema && !keepsUnknownFields(schema) ? whole(keywordsV2(schema), referenceV2) : { type: 'object' }),
    v3: () => (schema ? whole(keywordsV3(schema), referenceV3) : { type: 'object' }),
  };
}
