/**
 * Keywords of a definition's schema that take a schema or something else. JSON has the one or the other, and protobuf has a message with a
 * field for each.
 */
import { isRecord } from '@flotilla/base';
import type { FieldFacts } from '../schema/facts.ts';

type Json = Readonly<Record<string, unknown>>;

export interface Union {
  /** The name of the message. */
  readonly type: string;
  readonly fields: readonly WrittenField[];
  /** The JSON value of a message's fields. */
  jsonOf(fields: Json): unknown;
  fieldsOf(value: unknown): Json;
}

/** The facts of a field that protobuf needs. */
export type WrittenField = Pick<FieldFacts, 'name' | 'number' | 'type' | 'isPointer'>;

export const schemaType = 'apiextensions/v1.JSONSchemaProps';

const schemaField = (number: number): WrittenField => ({ name: 'schema', number, type: schemaType, isPointer: true });

function schemaOrList(type: string, itemType: string): Union {
  return {
    type,
    fields: [schemaField(1), { name: 'list', number: 2, type: `[]${itemType}`, isPointer: false }],
    jsonOf: ({ schema = null, list }) => list ?? schema,
    fieldsOf: (value) => (Array.isArray(value) ? { list: value } : { schema: value }),
  };
}

const schemaOrFlag: Union = {
  type: 'JSONSchemaPropsOrBool',
  fields: [{ name: 'allows', number: 1, type: 'boolean', isPointer: false }, schemaField(2)],
  jsonOf: ({ schema, allows = false }) => schema ?? allows,
  fieldsOf: (value) => (isRecord(value) ? { allows: true, schema: value } : { allows: value }),
};

/** The keys are keywords. */
export const unionsOfSchema: ReadonlyMap<string, Union> = new Map([
  ['items', schemaOrList('JSONSchemaPropsOrArray', schemaType)],
  ['additionalProperties', schemaOrFlag],
  ['additionalItems', schemaOrFlag],
  ['dependencies', schemaOrList('JSONSchemaPropsOrStringArray', 'string')],
]);
