/** The keywords of an OpenAPI schema that decide how an expression sees a value. */

export interface SchemaWords {
  readonly type?: string | undefined;
  readonly format?: string | undefined;
  readonly nullable?: boolean | undefined;
  readonly default?: unknown;
  readonly enum?: readonly unknown[] | undefined;
  readonly required?: readonly string[] | undefined;
  readonly maxLength?: number | undefined;
  readonly maxItems?: number | undefined;
  readonly maxProperties?: number | undefined;
  readonly items?: SchemaWords | undefined;
  readonly properties?: Readonly<Record<string, SchemaWords>> | undefined;
  readonly additionalProperties?: SchemaWords | boolean | undefined;
  readonly 'x-kubernetes-int-or-string'?: boolean | undefined;
  readonly 'x-kubernetes-embedded-resource'?: boolean | undefined;
  readonly 'x-kubernetes-preserve-unknown-fields'?: boolean | undefined;
  readonly 'x-kubernetes-list-type'?: string | undefined;
  readonly 'x-kubernetes-list-map-keys'?: readonly string[] | undefined;
}

const text: SchemaWords = { type: 'string' };
const objectFields: Readonly<Record<string, SchemaWords>> = {
  kind: text,
  apiVersion: text,
  metadata: { type: 'object', properties: { name: text, generateName: text } },
};

/** The schema of an object with its own type and name: expressions always see these two, whatever the schema says about them. */
export function withObjectFields(schema: SchemaWords): SchemaWords {
  return { ...schema, properties: { ...schema.properties, ...objectFields } };
}

/** The schema of a map's values, where the object is a map. */
export function entryWords({ additionalProperties }: SchemaWords): SchemaWords | undefined {
  return typeof additionalProperties === 'object' ? additionalProperties : undefined;
}

export const isObjectOfItsOwn = (schema: SchemaWords): boolean => schema['x-kubernetes-embedded-resource'] === true;
