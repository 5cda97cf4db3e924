/**
 * The type of the OpenAPI v3 schema in a CRD, and helpers to traverse it. The generated model has no types for the
 * keywords that accept either a schema or another type, so this file declares them.
 */
import { isRecord } from '@flotilla/base';
import type { JSONSchemaProps } from '../../object.ts';

type OwnKeywords =
  | 'items'
  | 'properties'
  | 'additionalProperties'
  | 'additionalItems'
  | 'allOf'
  | 'anyOf'
  | 'oneOf'
  | 'not'
  | 'patternProperties'
  | 'definitions'
  | 'dependencies';
type Schemas = Readonly<Record<string, JsonSchema>>;

export interface JsonSchema extends Omit<JSONSchemaProps, OwnKeywords> {
  /**
   * The schema of a list's items. An array of schemas can be decoded here too, but CRD validation rejects it, so a
   * schema that is in use never has one.
   */
  readonly items?: JsonSchema | undefined;
  readonly properties?: Schemas | undefined;
  readonly additionalProperties?: JsonSchema | boolean | undefined;
  readonly allOf?: readonly JsonSchema[] | undefined;
  readonly anyOf?: readonly JsonSchema[] | undefined;
  readonly oneOf?: readonly JsonSchema[] | undefined;
  readonly not?: JsonSchema | undefined;
  /** This keyword and the three below it are decoded, but CRD validation rejects them. */
  readonly additionalItems?: JsonSchema | boolean | undefined;
  readonly patternProperties?: Schemas | undefined;
  readonly definitions?: Schemas | undefined;
  readonly dependencies?: Readonly<Record<string, JsonSchema | readonly string[]>> | undefined;
}

/** A subschema, and its position within the parent schema. */
export interface InnerSchema {
  /** The path from the parent schema to the subschema, such as `.properties[spec]`. */
  readonly step: string;
  readonly schema: JsonSchema;
}

function isSchema(value: unknown): value is JsonSchema {
  return isRecord(value);
}

/** Returns the subschemas in the value of a keyword, which may be a single schema or a list of schemas. */
function schemasOf(word: string, value: unknown): readonly InnerSchema[] {
  if (Array.isArray(value)) {
    return value.flatMap((schema: unknown, index) =>
      isSchema(schema) ? [{ step: `.${word}[${index}]`, schema }] : [],
    );
  }
  return isSchema(value) ? [{ step: `.${word}`, schema: value }] : [];
}

function entriesOf(word: string, schemas: Readonly<Record<string, unknown>> | undefined): readonly InnerSchema[] {
  return Object.entries(schemas ?? {}).flatMap(([key, schema]) =>
    isSchema(schema) ? [{ step: `.${word}[${key}]`, schema }] : [],
  );
}

/**
 * Returns the subschemas that describe the structure of a value: those in `additionalProperties`, `properties` and
 * `items`.
 */
export function structuralSubschemas({ items, properties, additionalProperties }: JsonSchema): readonly InnerSchema[] {
  return [
    ...schemasOf('additionalProperties', additionalProperties),
    ...entriesOf('properties', properties),
    ...schemasOf('items', items),
  ];
}

/** Returns the subschemas that only validate a value: those in `not`, `allOf`, `oneOf` and `anyOf`. */
export function validationSubschemas({ not, allOf, oneOf, anyOf }: JsonSchema): readonly InnerSchema[] {
  return [
    ...schemasOf('not', not),
    ...schemasOf('allOf', allOf),
    ...schemasOf('oneOf', oneOf),
    ...schemasOf('anyOf', anyOf),
  ];
}

/** Returns all direct subschemas, including those under keywords that CRD validation rejects. */
function innerSchemasOf(schema: JsonSchema): readonly InnerSchema[] {
  const { additionalItems, patternProperties, definitions, dependencies } = schema;
  return [
    ...structuralSubschemas(schema),
    ...validationSubschemas(schema),
    ...schemasOf('additionalItems', additionalItems),
    ...entriesOf('patternProperties', patternProperties),
    ...entriesOf('definitions', definitions),
    ...entriesOf('dependencies', dependencies),
  ];
}

/** Yields the schema and, recursively, all its subschemas. */
export function* everySchema(schema: JsonSchema): Generator<JsonSchema, void> {
  yield schema;
  for (const inner of innerSchemasOf(schema)) yield* everySchema(inner.schema);
}

/** Returns the schema of a map's values (`additionalProperties`), if it has one. */
export function entrySchema({ additionalProperties }: JsonSchema): JsonSchema | undefined {
  return typeof additionalProperties === 'object' ? additionalProperties : undefined;
}

/** Returns the schema of the named property, or undefined if the schema does not declare it. */
export function fieldSchema({ properties }: JsonSchema, name: string): JsonSchema | undefined {
  return properties && Object.hasOwn(properties, name) ? properties[name] : undefined;
}

/** Returns the JSON types that a schema allows. An int-or-string value, such as a port, has two types. */
export function allowedTypes(schema: JsonSchema): readonly string[] {
  if (schema['x-kubernetes-int-or-string'] === true) return ['integer', 'string'];
  return schema.type === undefined ? [] : [schema.type];
}

export function keepsUnknownFields(schema: JsonSchema): boolean {
  return schema['x-kubernetes-preserve-unknown-fields'] === true;
}

/** Returns true if the schema describes an embedded resource, which has its own `apiVersion`, `kind` and `metadata`. */
export function isEmbedded(schema: JsonSchema): boolean {
  return schema['x-kubernetes-embedded-resource'] === true;
}

/** The fields that every object has, even if its schema does not name them. */
export const metaFields: ReadonlySet<string> = new Set(['apiVersion', 'kind', 'metadata']);
