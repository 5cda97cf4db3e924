/**
 * Builds the OpenAPI schema that the API server publishes for a custom resource. It consists of the CRD's schema plus
 * `apiVersion`, `kind` and `metadata`.
 */
import type { PublishedSchema } from '../../schema/schema.ts';
import { loadModel } from '../../schema/model-of.ts';
import { type JsonSchema, isEmbedded, keepsUnknownFields } from '../schema/json-schema.ts';

type Keywords = Readonly<Record<string, unknown>>;

const metadataName = loadModel('meta/v1', 'ObjectMeta').name;
/** Kubernetes' conformance tests look for the first words of these descriptions in `kubectl explain`. */
const texts = {
  apiVersion: 'APIVersion defines the versioned schema of this representation of the object.',
  kind: 'The type of the object.',
  metadata: "Standard object's metadata, such as the name, labels and owner references.",
} as const;

/**
 * Returns the schemas of `apiVersion`, `kind` and `metadata`, which every custom resource has even if the CRD's schema
 * omits them.
 */
function typeProperties(reference: Keywords): Keywords {
  return {
    apiVersion: { description: texts.apiVersion, type: 'string' },
    kind: { description: texts.kind, type: 'string' },
    metadata: { description: texts.metadata, ...reference },
  };
}

/**
 * Returns a copy of the schema in which `write` has been applied to each subschema in `items`, `properties` and
 * `additionalProperties`.
 */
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

/**
 * Converts a schema for OpenAPI v2. Clients of v2 do not support `allOf`, `anyOf`, `oneOf` and `not`, and would reject
 * valid nulls and unknown fields, so the result is less strict than the original.
 */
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

/**
 * Returns the OpenAPI v2 and v3 schemas to publish for one CRD version.
 * @param schema undefined if the version has no schema
 */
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
