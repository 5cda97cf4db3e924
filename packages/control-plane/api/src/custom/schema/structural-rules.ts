/**
 * Checks that a CRD's schema is *structural*. The schema's skeleton is everything outside `allOf`, `anyOf`, `oneOf` and
 * `not`, and it must describe all fields and their types. The subschemas in those four keywords may only validate
 * values that the skeleton describes. Pruning, defaulting and field ownership depend on the skeleton alone.
 */
import { patternProblem } from '@flotilla/cel';
import { type FieldError, fieldErrorText, forbidden, invalidField, requiredField } from '../../field-error.ts';
import { deepEqual } from '../../object-rules.ts';
import {
  type JsonSchema,
  everySchema,
  isEmbedded,
  validationSubschemas,
  keepsUnknownFields,
  structuralSubschemas,
} from './json-schema.ts';

const intOrString: readonly JsonSchema[] = [{ type: 'integer' }, { type: 'string' }];

/**
 * Where a schema is used: at the root, for array items or for an object field. The error for a missing `type` differs
 * accordingly.
 */
type Level = 'root' | 'item' | 'field';

const typeMissing: Readonly<Record<Level, string>> = {
  root: 'must not be empty at the root',
  item: 'must not be empty for specified array items',
  field: 'must not be empty for specified object fields',
};

/** Returns all violations of the rules for structural schemas, sorted by their message text. */
export function structuralErrors(schema: JsonSchema, path: string): readonly FieldError[] {
  const errors = [...skeletonErrors(schema, path, 'root'), ...undescribedErrors(schema, path)];
  return errors.toSorted((a, b) => (fieldErrorText(a) < fieldErrorText(b) ? -1 : 1));
}

/**
 * Returns true if the schema uses a keyword that a structural schema may not have. Each of these keywords except
 * `$schema` is reported by a separate error in keyword-rules.ts.
 */
export function hasUnsupportedKeywords(schema: JsonSchema): boolean {
  for (const one of everySchema(schema)) {
    const { id, $ref, $schema, patternProperties, dependencies, additionalItems, definitions, items } = one;
    if (id !== undefined || $ref !== undefined || $schema !== undefined || Array.isArray(items)) return true;
    if (patternProperties || dependencies || definitions || additionalItems !== undefined) return true;
    if (one['x-kubernetes-preserve-unknown-fields'] === false) return true;
  }
  return false;
}

function skeletonErrors(schema: JsonSchema, path: string, level: Level): readonly FieldError[] {
  const { type, items, additionalProperties } = schema;
  return [
    ...(type === 'array' && !items ? [requiredField(`${path}.items`, 'must be specified')] : []),
    ...structuralSubschemas(schema).flatMap(({ step, schema: inner }) =>
      skeletonErrors(inner, path + step, step === '.items' ? 'item' : 'field'),
    ),
    ...(additionalProperties !== undefined && level === 'root'
      ? [forbidden(`${path}.additionalProperties`, 'must not be used at the root')]
      : []),
    ...intOrStringErrors(schema, path),
    ...judgementErrors(schema, path),
    ...typeErrors(schema, path, level),
    ...embeddedErrors(schema, path),
    ...metaErrors(schema, path, level),
  ];
}

function intOrStringErrors(schema: JsonSchema, path: string): readonly FieldError[] {
  if (schema['x-kubernetes-int-or-string'] !== true) return [];
  const keywords = ['x-kubernetes-preserve-unknown-fields', 'x-kubernetes-embedded-resource'] as const;
  return keywords
    .filter((keyword) => schema[keyword] === true)
    .map((keyword) => invalidField(`${path}.${keyword}`, true, 'must be false if x-kubernetes-int-or-string is true'));
}

function typeErrors(schema: JsonSchema, path: string, level: Level): readonly FieldError[] {
  const { type } = schema;
  const at = `${path}.type`;
  const errors: FieldError[] = [];
  if (isEmbedded(schema) && type !== 'object') {
    const detail = 'must be object if x-kubernetes-embedded-resource is true';
    errors.push(type === undefined ? requiredField(at, detail) : invalidField(at, type, detail));
  } else if (type === undefined && schema['x-kubernetes-int-or-string'] !== true && !keepsUnknownFields(schema)) {
    errors.push(requiredField(at, typeMissing[level]));
  }
  if (level === 'root' && type !== undefined && type !== 'object') {
    errors.push(invalidField(at, type, 'must be object at the root'));
  }
  return errors;
}

function embeddedErrors(schema: JsonSchema, path: string): readonly FieldError[] {
  if (!isEmbedded(schema)) return [];
  const isEmpty = !schema.properties && !keepsUnknownFields(schema);
  const emptyDetail =
    'must not be empty if x-kubernetes-embedded-resource is true without x-kubernetes-preserve-unknown-fields';
  return [
    ...(schema.additionalProperties === undefined
      ? []
      : [forbidden(`${path}.additionalProperties`, 'must not be used if x-kubernetes-embedded-resource is set')]),
    ...(isEmpty ? [requiredField(`${path}.properties`, emptyDetail)] : []),
  ];
}

/** Validates what a schema specifies for the standard fields `apiVersion`, `kind` and `metadata`. */
function metaErrors(schema: JsonSchema, path: string, level: Level): readonly FieldError[] {
  const { kind, apiVersion, metadata } = schema.properties ?? {};
  const isWholeObject = level === 'root' || isEmbedded(schema);
  const texts = Object.entries({ kind, apiVersion }).flatMap(([name, inner]) =>
    isWholeObject && inner && inner.type !== 'string'
      ? [invalidField(`${path}.properties[${name}].type`, inner.type ?? '', 'must be string')]
      : [],
  );
  if (!metadata) return texts;
  const at = `${path}.properties[metadata]`;
  const detail = 'must not specify anything other than name and generateName, but metadata is implicitly specified';
  return [
    ...texts,
    ...(isWholeObject && metadata.type !== 'object'
      ? [invalidField(`${at}.type`, metadata.type ?? '', 'must be object')]
      : []),
    ...(level === 'root' && !namesOnly(metadata) ? [forbidden(at, detail)] : []),
  ];
}

function namesOnly(metadata: JsonSchema): boolean {
  const { type: _, default: _default, properties = {}, ...others } = metadata;
  const names = Object.keys(properties);
  return Object.keys(others).length === 0 && names.every((name) => name === 'name' || name === 'generateName');
}

/**
 * Validates a schema's `pattern` and the subschemas in its `allOf`, `anyOf`, `oneOf` and `not`. Those subschemas
 * normally must not specify a `type`, but two ways to express int-or-string are allowed:
 *
 *     anyOf: [{type: integer}, {type: string}]        allOf: [{anyOf: [{type: integer}, {type: string}]}, …]
 */
function judgementErrors(schema: JsonSchema, path: string): readonly FieldError[] {
  const mayHaveTypes = (inner: JsonSchema, at: string): boolean => {
    if (at.startsWith('.anyOf')) return deepEqual(schema.anyOf, intOrString);
    return at === '.allOf[0]' && deepEqual(inner.anyOf, intOrString);
  };
  return [
    ...patternErrors(schema, path),
    ...validationSubschemas(schema).flatMap(({ step, schema: inner }) => {
      if (!mayHaveTypes(inner, step)) return judgingErrors(inner, path + step);
      const { anyOf: _, ...others } = inner;
      return step.startsWith('.anyOf') ? [] : judgingErrors(others, path + step);
    }),
  ];
}

function patternErrors({ pattern }: JsonSchema, path: string): readonly FieldError[] {
  const problem = pattern === undefined ? undefined : patternProblem(pattern);
  if (problem === undefined) return [];
  return [invalidField(`${path}.pattern`, pattern, `must be a valid regular expression, but isn't: ${problem}`)];
}

const skeletonKeywords = {
  type: 'must be empty to be structural',
  default: 'must be undefined to be structural',
  title: 'must be empty to be structural',
  description: 'must be empty to be structural',
  nullable: 'must be false to be structural',
  'x-kubernetes-preserve-unknown-fields': 'must be false to be structural',
  'x-kubernetes-embedded-resource': 'must be false to be structural',
  'x-kubernetes-int-or-string': 'must be false to be structural',
  'x-kubernetes-list-map-keys': 'must be empty to be structural',
  'x-kubernetes-list-type': 'must be undefined to be structural',
  'x-kubernetes-map-type': 'must be undefined to be structural',
  'x-kubernetes-validations': 'must be empty to be structural',
} as const;

/**
 * Validates a subschema inside `allOf`, `anyOf`, `oneOf` or `not`. Such a subschema may only validate values, so it
 * must not use structural keywords such as `type` or `default`, or mention `metadata`.
 */
function judgingErrors(schema: JsonSchema, path: string): readonly FieldError[] {
  const { properties = {}, items, additionalProperties } = schema;
  const keywords = Object.entries(skeletonKeywords).filter(([keyword]) => Object.hasOwn(schema, keyword));
  return [
    ...patternErrors(schema, path),
    ...validationSubschemas(schema).flatMap(({ step, schema: inner }) => judgingErrors(inner, path + step)),
    ...(items ? judgingErrors(items, `${path}.items`) : []),
    ...Object.entries(properties).flatMap(([name, inner]) => judgingErrors(inner, `${path}.properties[${name}]`)),
    ...keywords.map(([keyword, detail]) => forbidden(`${path}.${keyword}`, detail)),
    ...(additionalProperties === undefined || additionalProperties === false
      ? []
      : [forbidden(`${path}.additionalProperties`, 'must be undefined to be structural')]),
    ...(Object.hasOwn(properties, 'metadata')
      ? [forbidden(`${path}.properties[metadata]`, 'must not be specified in a nested context')]
      : []),
  ];
}

/**
 * Checks that every field that is mentioned inside `allOf`, `anyOf`, `oneOf` or `not` is also declared outside of those
 * keywords.
 */
function undescribedErrors(schema: JsonSchema, path: string): readonly FieldError[] {
  return validationSubschemas(schema).flatMap(({ step, schema: inner }) =>
    undescribed({ judging: inner, judgedAt: path + step }, { skeleton: schema, path }),
  );
}

function undescribed(
  { judging, judgedAt }: { readonly judging: JsonSchema; readonly judgedAt: string },
  { skeleton, path }: { readonly skeleton: JsonSchema | undefined; readonly path: string },
): readonly FieldError[] {
  if (!skeleton) return [requiredField(path, `because it is defined in ${judgedAt}`)];
  const { items, properties = {} } = judging;
  return [
    ...validationSubschemas(judging).flatMap(({ step, schema }) =>
      undescribed({ judging: schema, judgedAt: judgedAt + step }, { skeleton, path }),
    ),
    ...(items
      ? undescribed(
          { judging: items, judgedAt: `${judgedAt}.items` },
          { skeleton: skeleton.items, path: `${path}.items` },
        )
      : []),
    ...Object.entries(properties).flatMap(([name, schema]) => {
      const step = `.properties[${name}]`;
      return undescribed(
        { judging: schema, judgedAt: judgedAt + step },
        { skeleton: skeleton.properties?.[name], path: path + step },
      );
    }),
  ];
}
