/** Validates which keywords a CRD's schema uses, and its list and map types. */
import {
  type FieldError,
  collectErrors,
  forbidden,
  invalidField,
  requiredField,
  notSupported,
} from '../../field-error.ts';
import { findRepeatedIndexes } from '../../validation/checks.ts';
import { type JsonSchema, isEmbedded, validationSubschemas, metaFields, structuralSubschemas } from './json-schema.ts';

/** The constraints that a subschema inherits from its position in the CRD's schema. */
interface SchemaContext {
  /** If set, defaults are forbidden at this position, and this text explains why in the error message. */
  readonly defaultsForbidden?: string;
  /** Whether the subschema is inside the `apiVersion`, `kind` or `metadata` of a resource. */
  readonly isInMeta?: boolean;
}

const types: readonly string[] = ['array', 'boolean', 'integer', 'number', 'object', 'string'];

export function wordErrors(schema: JsonSchema, path: string): readonly FieldError[] {
  return errorsOf(schema, path, {}, { isRoot: true });
}

function errorsOf(
  schema: JsonSchema,
  path: string,
  around: SchemaContext,
  { isRoot }: { readonly isRoot: boolean },
): readonly FieldError[] {
  const inner = [...structuralSubschemas(schema), ...validationSubschemas(schema)].flatMap(({ step, schema: one }) =>
    errorsOf(one, path + step, contextOf(schema, step, { around, isRoot }), { isRoot: false }),
  );
  return [...plainErrors(schema, path, around), ...inner, ...mapErrors(schema, path), ...listErrors(schema, path)];
}

function contextOf(
  schema: JsonSchema,
  step: string,
  { around, isRoot }: { readonly around: SchemaContext; readonly isRoot: boolean },
): SchemaContext {
  if (step === '.additionalProperties' && around.isInMeta === true) {
    return { ...around, defaultsForbidden: 'inside additionalProperties applying to object metadata' };
  }
  const name = /^\.properties\[(.*)\]$/su.exec(step)?.[1];
  if (name === undefined || !metaFields.has(name) || !(isRoot || isEmbedded(schema))) return around;
  return { ...around, isInMeta: true, ...(isRoot && { defaultsForbidden: `in top-level ${name}` }) };
}

const unsupportedKeywords = [
  ['id', 'id is not supported'],
  ['additionalItems', 'additionalItems is not supported'],
  ['patternProperties', 'patternProperties is not supported'],
  ['definitions', 'definitions is not supported'],
  ['dependencies', 'dependencies is not supported'],
  ['$ref', '$ref is not supported'],
  ['uniqueItems', 'uniqueItems cannot be set to true since the runtime complexity becomes quadratic'],
] as const;

function plainErrors(schema: JsonSchema, path: string, around: SchemaContext): readonly FieldError[] {
  const { type, properties, additionalProperties } = schema;
  const { defaultsForbidden, isInMeta } = around;
  const isBoth = properties && additionalProperties !== undefined && additionalProperties !== true;
  return [
    ...(type !== undefined && !types.includes(type) ? [notSupported(`${path}.type`, type, types)] : []),
    ...(Object.hasOwn(schema, 'default') && defaultsForbidden !== undefined
      ? [forbidden(`${path}.default`, `must not be set ${defaultsForbidden}`)]
      : []),
    ...unsupportedKeywords
      .filter(([keyword]) => Object.hasOwn(schema, keyword))
      .map(([keyword, detail]) => forbidden(`${path}.${keyword}`, detail)),
    ...(type === 'null'
      ? [forbidden(`${path}.type`, 'type cannot be set to null, use nullable as an alternative')]
      : []),
    ...(Array.isArray(schema.items)
      ? [forbidden(`${path}.items`, 'items must be a schema object and not an array')]
      : []),
    ...(isInMeta === true && isEmbedded(schema)
      ? [forbidden(`${path}.x-kubernetes-embedded-resource`, 'must not be used inside of resource meta')]
      : []),
    ...(isBoth
      ? [forbidden(`${path}.additionalProperties`, 'additionalProperties and properties are mutual exclusive')]
      : []),
    ...(schema['x-kubernetes-preserve-unknown-fields'] === false
      ? [invalidField(`${path}.x-kubernetes-preserve-unknown-fields`, false, 'must be true or undefined')]
      : []),
  ];
}

function mapErrors(schema: JsonSchema, path: string): readonly FieldError[] {
  const mapType = schema['x-kubernetes-map-type'];
  if (mapType === undefined) return [];
  const known = ['atomic', 'granular'];
  return [
    ...typeMustBe('object', schema, { path, keyword: 'x-kubernetes-map-type' }),
    ...(known.includes(mapType) ? [] : [notSupported(`${path}.x-kubernetes-map-type`, mapType, known)]),
  ];
}

function typeMustBe(
  wanted: string,
  { type }: JsonSchema,
  { path, keyword }: { readonly path: string; readonly keyword: string },
): readonly FieldError[] {
  const detail = `must be ${wanted} if ${keyword} is specified`;
  if (type === wanted) return [];
  return [type === undefined ? requiredField(`${path}.type`, detail) : invalidField(`${path}.type`, type, detail)];
}

function listErrors(schema: JsonSchema, path: string): readonly FieldError[] {
  const listType = schema['x-kubernetes-list-type'];
  const keys = schema['x-kubernetes-list-map-keys'] ?? [];
  const at = `${path}.x-kubernetes-list-type`;
  const keysAlone = 'must be map if x-kubernetes-list-map-keys is non-empty';
  if (listType === undefined) return keys.length > 0 ? [requiredField(at, keysAlone)] : [];
  const known = ['atomic', 'set', 'map'];
  const wrongType = typeMustBe('array', schema, { path, keyword: 'x-kubernetes-list-type' });
  return [
    ...wrongType,
    ...(wrongType.length === 0 && listType === 'set' ? setErrors(schema, path) : []),
    ...(known.includes(listType) ? [] : [notSupported(at, listType, known)]),
    ...(keys.length > 0 && listType !== 'map' ? [invalidField(at, listType, keysAlone)] : []),
    ...(listType === 'map' ? keyedListErrors(schema, keys, path) : []),
    ...(listType === 'map' || listType === 'set' ? itemErrors(schema, keys, { path, listType }) : []),
  ];
}

/**
 * Validates the item schema of a list of type `set`. Items of a set are compared as a whole, so they must be atomic.
 */
function setErrors({ items }: JsonSchema, path: string): readonly FieldError[] {
  const detail = 'must be atomic as item of a list with x-kubernetes-list-type=set';
  const listType = items?.['x-kubernetes-list-type'];
  if (items?.type === 'array' && listType !== undefined && listType !== 'atomic') {
    return [invalidField(`${path}.items.x-kubernetes-list-type`, listType, detail)];
  }
  if (items?.type !== 'object' || items['x-kubernetes-map-type'] === 'atomic') return [];
  return [invalidField(`${path}.items.x-kubernetes-map-type`, listType, detail)];
}

function keyedListErrors({ items }: JsonSchema, keys: readonly string[], path: string): readonly FieldError[] {
  const at = `${path}.x-kubernetes-list-map-keys`;
  const noKeys = keys.length === 0 ? [requiredField(at, 'must not be empty if x-kubernetes-list-type is map')] : [];
  if (!items) return [...noKeys, requiredField(`${path}.items`, 'must have a schema if x-kubernetes-list-type is map')];
  if (items.type !== 'object') {
    const detail = "must be object if parent array's x-kubernetes-list-type is map";
    return [...noKeys, invalidField(`${path}.items.type`, items.type ?? '', detail)];
  }
  const again = findRepeatedIndexes(keys, (key) => `key ${key}`);
  const scalar = "must be a scalar type if parent array's x-kubernetes-list-type is map";
  return [
    ...noKeys,
    ...collectErrors(keys, (key, index) => {
      const type = items.properties?.[key]?.type;
      const isCompound = type === 'array' || type === 'object';
      return [
        ...(isCompound ? [invalidField(`${path}.items.properties[${key}].type`, items.type, scalar)] : []),
        ...(items.properties?.[key] ? [] : [invalidField(at, keys, 'entries must all be names of item properties')]),
        ...(again.has(index) ? [invalidField(at, keys, 'must not contain duplicate entries')] : []),
      ];
    }),
  ];
}

/**
 * Validates the item schema of a `map` or `set` list. Items must not be nullable, and each key field must be required
 * or have a default.
 */
function itemErrors(
  { items }: JsonSchema,
  keys: readonly string[],
  { path, listType }: { readonly path: string; readonly listType: string },
): readonly FieldError[] {
  if (!items || Array.isArray(items)) return [];
  const required = new Set(items.required);
  const nullable = items.nullable === true;
  const noDefault =
    'this property is in x-kubernetes-list-map-keys, so it must have a default or be a required property';
  return [
    ...(nullable
      ? [forbidden(`${path}.items.nullable`, `cannot be nullable when x-kubernetes-list-type is ${listType}`)]
      : []),
    ...collectErrors(listType === 'map' ? keys : [], (key) => {
      const property = items.properties?.[key];
      if (!property) return [];
      const at = `${path}.items.properties[${key}]`;
      const isThere = required.has(key) || Object.hasOwn(property, 'default');
      return [
        ...(isThere ? [] : [requiredField(`${at}.default`, noDefault)]),
        ...(property.nullable === true
          ? [forbidden(`${at}.nullable`, 'this property is in x-kubernetes-list-map-keys, so it cannot be nullable')]
          : []),
      ];
    }),
  ];
}
