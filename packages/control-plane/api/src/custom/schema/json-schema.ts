/**
 * The schema of a custom resource, as its definition has it, in the words of OpenAPI v3. The generated model has no types for keywords that
 * take a schema or something else; this file declares them.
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
  /** A list of schemas is read, and refused by the rules of definitions: no schema that is in use has one. */
  readonly items?: JsonSchema | undefined;
  readonly properties?: Schemas | undefined;
  readonly additionalProperties?: JsonSchema | boolean | undefined;
  readonly allOf?: readonly JsonSchema[] | undefined;
  readonly anyOf?: readonly JsonSchema[] | undefined;
  readonly oneOf?: readonly JsonSchema[] | undefined;
  readonly not?: JsonSchema | undefined;
  /** This keyword and all that follow are read, and refused by the rules of definitions. */
  readonly additionalItems?: JsonSchema | boolean | undefined;
  readonly patternProperties?: Schemas | undefined;
  readonly definitions?: Schemas | undefined;
  readonly dependencies?: Readonly<Record<string, JsonSchema | readonly string[]>> | undefined;
}

/** A schema inside another one. */
export interface InnerSchema {
  /** The path from the outer schema, such as `.properties[spec]`. */
  readonly step: string;
  readonly schema: JsonSchema;
}

function isSchema(value: unknown): value is JsonSchema {
  return isRecord(value);
}

/** The schemas of a keyword, whether it takes one schema, a list or a map. */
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

/** The inner schemas that describe the parts of a value. */
export function structuralSubschemas({ items, properties, additionalProperties }: JsonSchema): readonly InnerSchema[] {
  return [
    ...schemasOf('additionalProperties', additionalProperties),
    ...entriesOf('properties', properties),
    ...schemasOf('items', items),
  ];
}

/** The inner schemas that only check the value. */
export function validationSubschemas({ not, allOf, oneOf, anyOf }: JsonSchema): readonly InnerSchema[] {
  return [
    ...schemasOf('not', not),
    ...schemasOf('allOf', allOf),
    ...schemasOf('oneOf', oneOf),
    ...schemasOf('anyOf', anyOf),
  ];
}

/** All schemas inside one, those that the rules refuse among them. */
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

/** The schema and all that are in it. */
export function* everySchema(schema: JsonSchema): Generator<JsonSchema, void> {
  yield schema;
  for (const inner of innerSchemasOf(schema)) yield* everySchema(inner.schema);
}

/** The schema of the entries of a map, where it has one. */
export function entrySchema({ additionalProperties }: JsonSchema): JsonSchema | undefined {
  return typeof additionalProperties === 'object' ? additionalProperties : undefined;
}

/** The schema of a field. */
export function fieldSchema({ properties }: JsonSchema, name: string): JsonSchema | undefined {
  return properties && Object.hasOwn(properties, name) ? properties[name] : undefined;
}

/** The types that a schema allows. An int-or-string value, such as a port, has two. */
export function allowedTypes(schema: JsonSchema): readonly string[] {
  if (schema['x-kubernetes-int-or-string'] === true) return ['integer', 'string'];
  return schema.type === undefined ? [] : [schema.type];
}

export function keepsUnknownFields(schema: JsonSchema): boolean {
  return schema['x-kubernetes-preserve-unknown-fields'] === true;
}

/** Whether its values are objects of their own, with a type and metadata. */
export function isEmbedded(schema: JsonSchema): boolean {
  return schema['x-kubernetes-embedded-resource'] === true;
}

/** The fields that every object has, even if its schema does not name them. */
export const metaFields: ReadonlySet<string> = new Set(['apiVersion', 'kind', 'metadata']);
