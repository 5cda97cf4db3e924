/**
 * Decodes and validates resources that are embedded in a custom resource (`x-kubernetes-embedded-resource`). Their
 * `apiVersion`, `kind` and `metadata` must follow the same rules as in any API object, even if the schema does not
 * declare these fields.
 */
import { type JsonObject, isRecord, errorMessageOf, stringifyExactJson } from '@flotilla/base';
import { type FieldError, collectErrors, invalidField, requiredField } from '../../field-error.ts';
import type { ObjectMeta } from '../../object.ts';
import { decode } from '../../schema/decode.ts';
import { loadModel } from '../../schema/model-of.ts';
import { undecodableError } from '../../schema/scalar.ts';
import { validateMetadata } from '../../validation/metadata.ts';
import { dns1035LabelProblems, pathSegmentProblems } from '../../validation/names.ts';
import { childPath } from '../json.ts';
import {
  type JsonSchema,
  entrySchema,
  everySchema,
  fieldSchema,
  isEmbedded,
  metaFields,
} from '../schema/json-schema.ts';
import type { ReportDropped } from './pruned.ts';

const known = new WeakMap<JsonSchema, boolean>();

function hasEmbedded(schema: JsonSchema): boolean {
  const found = known.get(schema) ?? [...everySchema(schema)].some(isEmbedded);
  known.set(schema, found);
  return found;
}

interface Part {
  readonly value: unknown;
  readonly schema: JsonSchema | undefined;
  readonly path: string;
}

/**
 * Returns the list items or fields of a value, each with its schema and path. The path of a map entry has the key in
 * brackets.
 */
function partsOf({
  value,
  schema,
  path,
}: {
  readonly value: unknown;
  readonly schema: JsonSchema;
  readonly path: string;
}): readonly Part[] {
  if (Array.isArray(value)) {
    return value.map((item: unknown, index) => ({ value: item, schema: schema.items, path: `${path}[${index}]` }));
  }
  if (!isRecord(value)) return [];
  return Object.entries(value).map(([key, field]) => {
    const own = fieldSchema(schema, key);
    return own
      ? { value: field, schema: own, path: childPath(path, key) }
      : { value: field, schema: entrySchema(schema), path: `${path}[${key}]` };
  });
}

const metadataModel = loadModel('meta/v1', 'ObjectMeta');

/**
 * Decodes a value as ObjectMeta. Unknown fields are dropped and passed to `report`.
 * @throws OperatingError if a field has the wrong type
 */
export function decodedMetadata(
  metadata: unknown,
  { path, report }: { readonly path: string; readonly report: ReportDropped },
): ObjectMeta {
  const { object, strictProblems } = decode(metadataModel, metadata);
  for (const problem of strictProblems) {
    report(childPath(path, /^unknown field "(.*)"$/su.exec(problem)?.[1] ?? problem));
  }
  return object;
}

/**
 * Returns an embedded resource without its malformed parts: an `apiVersion`, `kind` or `metadata` of the wrong type,
 * and any metadata field that cannot be decoded.
 */
function withoutMalformed(object: JsonObject): JsonObject {
  const { metadata } = object;
  const isWrong = (key: string, field: unknown): boolean =>
    key === 'metadata' ? !isRecord(field) : metaFields.has(key) && typeof field !== 'string';
  const kept = Object.fromEntries(Object.entries(object).filter(([key, field]) => !isWrong(key, field)));
  if (!isRecord(metadata)) return kept;
  return { ...kept, metadata: Object.fromEntries(Object.entries(metadata).filter(isDecodable)) };
}

function isDecodable([key, field]: readonly [string, unknown]): boolean {
  try {
    decode(metadataModel, { [key]: field });
    return true;
  } catch {
    return false;
  }
}

export interface Decoding {
  readonly path: string;
  readonly report: ReportDropped;
  /** Whether to drop a field that has the wrong type. Default: such a field causes an error. */
  readonly dropsMalformed?: boolean;
}

/**
 * Returns the value with the metadata of every embedded resource decoded as ObjectMeta.
 * @throws OperatingError if a field has the wrong type
 */
export function withDecodedMetadata(value: unknown, schema: JsonSchema | undefined, decoding: Decoding): unknown {
  const { path, report, dropsMalformed = false } = decoding;
  if (!schema || !hasEmbedded(schema)) return value;
  const parts = partsOf({ value, schema, path }).map((part) =>
    withDecodedMetadata(part.value, part.schema, { ...decoding, path: part.path }),
  );
  if (Array.isArray(value)) return parts;
  if (!isRecord(value)) return value;
  const fields = Object.fromEntries(Object.keys(value).map((key, index) => [key, parts[index]]));
  if (!isEmbedded(schema)) return fields;
  const whole = dropsMalformed ? withoutMalformed(fields) : fields;
  for (const key of ['apiVersion', 'kind']) {
    const given = whole[key];
    if (given !== undefined && typeof given !== 'string') {
      throw undecodableError(`${childPath(path, key)}: Invalid value: ${stringifyExactJson(given)}: must be a string`);
    }
  }
  if (!Object.hasOwn(whole, 'metadata')) return whole;
  return {
    ...whole,
    metadata: decodedMetadata(whole['metadata'] ?? {}, { path: childPath(path, 'metadata'), report }),
  };
}

/** Validates the `apiVersion`, `kind` and `metadata` of every embedded resource in a value. */
export function embeddedErrors(value: unknown, schema: JsonSchema | undefined, path = ''): readonly FieldError[] {
  if (!schema || !hasEmbedded(schema)) return [];
  const own = isEmbedded(schema) && isRecord(value) ? ownErrors(value, path) : [];
  return [
    ...own,
    ...collectErrors(partsOf({ value, schema, path }), (part) => embeddedErrors(part.value, part.schema, part.path)),
  ];
}

function ownErrors(object: Readonly<Record<string, unknown>>, path: string): readonly FieldError[] {
  const { apiVersion, kind, metadata } = object;
  return [
    ...versionErrors(apiVersion, childPath(path, 'apiVersion')),
    ...kindErrors(kind, childPath(path, 'kind')),
    ...(metadata === undefined ? [] : metadataErrors(metadata, childPath(path, 'metadata'))),
  ];
}

function versionErrors(value: unknown, path: string): readonly FieldError[] {
  if (value === undefined) return [requiredField(path)];
  if (typeof value !== 'string') return [invalidField(path, value, 'must be a string')];
  if (value === '') return [invalidField(path, value, 'must not be empty')];
  return value.split('/').length > 2 ? [invalidField(path, value, `unexpected GroupVersion string: ${value}`)] : [];
}

function kindErrors(value: unknown, path: string): readonly FieldError[] {
  if (value === undefined) return [requiredField(path)];
  if (typeof value !== 'string') return [invalidField(path, value, 'must be a string')];
  if (value === '') return [invalidField(path, value, 'must not be empty')];
  const problems = dns1035LabelProblems(value.toLowerCase());
  if (problems.length === 0) return [];
  return [invalidField(path, value, `may have mixed case, but should otherwise match: ${problems.join(',')}`)];
}

function metadataErrors(value: unknown, path: string): readonly FieldError[] {
  let metadata: ObjectMeta;
  try {
    metadata = decode(metadataModel, value).object;
  } catch (error) {
    return [invalidField(path, value, errorMessageOf(error))];
  }
  const { name = '', namespace = '' } = metadata;
  const rules = { namespaced: namespace !== '', nameRule: pathSegmentProblems, takesPlainFinalizers: true };
  // An embedded resource does not need a name, so a missing name is replaced with a placeholder for validation.
  const errors = validateMetadata({ ...metadata, name: name === '' ? 'unnamed' : name }, rules);
  return errors.map((error) => ({ ...error, field: error.field.replace(/^metadata/u, path) }));
}
