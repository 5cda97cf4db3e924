/**
 * Derives a CEL declaration, which is the type and maximum size of a value, from an OpenAPI schema. If the schema sets
 * no size limit, the limit is derived from the maximum request size.
 */
import type { DeclaredSize } from '../checker/estimate.ts';
import * as types from '../types/type.ts';
import { namesInExpressions } from '../values/field-name.ts';
import { mapValueSchema, isObjectOfItsOwn, type SchemaKeywords, withObjectFields } from './keywords.ts';

const maxRequestBytes = 3 * 1024 * 1024;
const maxTextSize = maxRequestBytes - 2;

export interface Declared {
  readonly type: types.CelType;
  readonly size: DeclaredSize;
  /** The length in bytes of the value's shortest possible JSON encoding. */
  readonly minBytes: number;
  /** The declaration of a list's elements or a map's values. */
  readonly items?: Declared;
  /** The declarations of an object's fields, keyed by escaped field name. */
  readonly fields?: ReadonlyMap<string, Declared>;
}

const scalar = (type: types.CelType, minBytes: number, max = 0): Declared => ({ type, size: { max }, minBytes });

const longestOf = (values: readonly unknown[]): number =>
  Math.max(0, ...values.map((value) => (typeof value === 'string' ? Buffer.byteLength(value) : 0)));

function declaredText(schema: SchemaKeywords): Declared {
  const { format, maxLength, enum: values = [] } = schema;
  switch (format) {
    case 'byte':
      return scalar(types.bytes, 2, maxLength ?? maxTextSize);
    case 'duration':
      return scalar(types.duration, 3, 32);
    case 'date':
      return scalar(types.timestamp, 12, 12);
    case 'date-time':
      return scalar(types.timestamp, 21, 32);
    default: {
      // `maxLength` is multiplied by four because a character may take four bytes, and Kubernetes counts each byte as
      // one character.
      const bounded = maxLength === undefined ? undefined : maxLength * 4;
      return scalar(types.string, 2, bounded ?? (values.length > 0 ? longestOf(values) : maxTextSize));
    }
  }
}

/**
 * Derives the declaration of an array schema. Returns undefined if its items are not accessible to expressions.
 * @param name the path of the list in the schema. It becomes the prefix of the type names of the objects nested in the
 *   list.
 */
function declaredList(schema: SchemaKeywords, name: string): Declared | undefined {
  const items = schema.items && declaredIn(schema.items, `${name}.@idx`);
  if (!items) return undefined;
  const max = schema.maxItems ?? Math.trunc(maxTextSize / (items.minBytes + 1));
  return { type: types.list(items.type), size: { max, items: items.size }, minBytes: 2, items };
}

function declaredMap(schema: SchemaKeywords, values: SchemaKeywords, name: string): Declared | undefined {
  const items = declaredIn(values, `${name}.@elem`);
  if (!items) return undefined;
  const max = schema.maxProperties ?? Math.trunc(maxTextSize / (items.minBytes + 6));
  const size: DeclaredSize = { max, items: items.size, keys: { max: 0 } };
  return { type: types.map(types.string, items.type), size, minBytes: 2, items };
}

function declaredObject({ properties = {}, required = [] }: SchemaKeywords, name: string): Declared {
  const fields = new Map<string, Declared>();
  const requiredKeys = new Set(required);
  let minBytes = 2;
  for (const [key, schema] of Object.entries(properties)) {
    const names = namesInExpressions(key);
    const declared = declaredIn(schema, `${name}.${names[0] ?? key}`);
    if (!declared) continue;
    for (const one of names) fields.set(one, declared);
    const isThere = requiredKeys.has(key) && schema.default === undefined;
    if (isThere) minBytes += Buffer.byteLength(key) + declared.minBytes + 4;
  }
  const typesOfFields = new Map(Array.from(fields, ([key, { type }]) => [key, type] as const));
  const sizes = new Map(Array.from(fields, ([key, { size }]) => [key, size] as const));
  return { type: types.object(name, typesOfFields), size: { max: 0, fields: sizes }, minBytes, fields };
}

function declaredIn(schema: SchemaKeywords, name: string): Declared | undefined {
  return declaredSchema(schema, { name, isObjectOfItsOwn: isObjectOfItsOwn(schema) });
}

/**
 * Derives the CEL type and size limits of a value from its OpenAPI schema. Returns undefined for a value that
 * expressions cannot access, such as one without a type.
 */
export function declaredSchema(
  schema: SchemaKeywords,
  { name, isObjectOfItsOwn: isWhole }: { readonly name: string; readonly isObjectOfItsOwn: boolean },
): Declared | undefined {
  if (schema['x-kubernetes-int-or-string'] === true) {
    return scalar(types.dyn, 1, schema.maxLength === undefined ? maxTextSize : schema.maxLength * 4);
  }
  const values = mapValueSchema(schema);
  switch (schema.type) {
    case 'array':
      return declaredList(schema, name);
    case 'object':
      return values
        ? declaredMap(schema, values, name)
        : declaredObject(isWhole ? withObjectFields(schema) : schema, name);
    case 'string':
      return declaredText(schema);
    case 'boolean':
      return scalar(types.bool, 4);
    case 'number':
      return scalar(types.double, 1);
    case 'integer':
      return scalar(types.int, 1);
    default:
      return undefined;
  }
}
