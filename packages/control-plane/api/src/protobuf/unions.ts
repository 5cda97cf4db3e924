/**
 * Protobuf encoding of the CustomResourceDefinition schema keywords that accept either a schema or another type, such
 * as a list or a boolean. JSON holds one of the alternatives directly, while protobuf uses a message with a field for
 * each alternative.
 */
import type { FieldFacts } from '../schema/facts.ts';
import { starts } from './json-scanner.ts';

type Json = Readonly<Record<string, unknown>>;

export interface Union {
  /** The name of the protobuf message that encodes this union type. */
  readonly type: string;
  readonly fields: readonly WrittenField[];
  /** Converts the decoded fields of the message to the JSON value. */
  jsonOf(fields: Json): unknown;
  /** Returns the name of the field for a JSON value that begins with this byte. */
  fieldOf(first: number): string;
}

/** The properties of a struct field that the protobuf codec needs. */
export type WrittenField = Pick<FieldFacts, 'name' | 'number' | 'type' | 'isPointer'>;

export const schemaType = 'apiextensions/v1.JSONSchemaProps';

const schemaField = (number: number): WrittenField => ({ name: 'schema', number, type: schemaType, isPointer: true });

function schemaOrList(type: string, itemType: string): Union {
  return {
    type,
    fields: [schemaField(1), { name: 'list', number: 2, type: `[]${itemType}`, isPointer: false }],
    jsonOf: ({ schema = null, list }) => list ?? schema,
    fieldOf: (first) => (first === starts.array ? 'list' : 'schema'),
  };
}

const schemaOrFlag: Union = {
  type: 'JSONSchemaPropsOrBool',
  fields: [{ name: 'allows', number: 1, type: 'boolean', isPointer: false }, schemaField(2)],
  jsonOf: ({ schema, allows = false }) => schema ?? allows,
  fieldOf: (first) => (first === starts.object ? 'schema' : 'allows'),
};

/** The union type of each JSON schema keyword that has one, by keyword. */
export const unionsOfSchema: ReadonlyMap<string, Union> = new Map([
  ['items', schemaOrList('JSONSchemaPropsOrArray', schemaType)],
  ['additionalProperties', schemaOrFlag],
  ['additionalItems', schemaOrFlag],
  ['dependencies', schemaOrList('JSONSchemaPropsOrStringArray', 'string')],
]);
