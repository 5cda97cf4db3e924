/** The keywords of an OpenAPI schema that determine a value's CEL type. */

export interface SchemaKeywords {
  readonly type?: string | undefined;
  readonly format?: string | undefined;
  readonly nullable?: boolean | undefined;
  readonly default?: unknown;
  readonly enum?: readonly unknown[] | undefined;
  readonly required?: readonly string[] | undefined;
  readonly maxLength?: number | undefined;
  readonly maxItems?: number | undefined;
  readonly maxProperties?: number | undefined;
  readonly items?: SchemaKeywords | undefined;
  readonly properties?: Readonly<Record<string, SchemaKeywords>> | undefined;
  readonly additionalProperties?: SchemaKeywords | boolean | undefined;
  readonly 'x-kubernetes-int-or-string'?: boolean | undefined;
  readonly 'x-kubernetes-embedded-resource'?: boolean | undefined;
  readonly 'x-kubernetes-preserve-unknown-fields'?: boolean | undefined;
  readonly 'x-kubernetes-list-type'?: string | undefined;
  readonly 'x-kubernetes-list-map-keys'?: readonly string[] | undefined;
}

const text: SchemaKeywords = { type: 'string' };
const objectFields: Readonly<Record<string, SchemaKeywords>> = {
  kind: text,
  apiVersion: text,
  metadata: { type: 'object', properties: { name: text, generateName: text } },
};

/**
 * Returns the schema with `apiVersion`, `kind`, `metadata.name` and `metadata.generateName` added, because expressions
 * can always access these fields of a resource.
 */
export function withObjectFields(schema: SchemaKeywords): SchemaKeywords {
  return { ...schema, properties: { ...schema.properties, ...objectFields } };
}

/** Returns the schema of a map's values, or undefined if the schema does not describe a map. */
export function mapValueSchema({ additionalProperties }: SchemaKeywords): SchemaKeywords | undefined {
  return typeof additionalProperties === 'object' ? additionalProperties : undefined;
}

export const isObjectOfItsOwn = (schema: SchemaKeywords): boolean => schema['x-kubernetes-embedded-resource'] === true;
