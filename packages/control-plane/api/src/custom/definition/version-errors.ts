/**
 * Validates one version of a CustomResourceDefinition: its schema, subresources, printer columns and selectable fields.
 */
import { type FieldError, duplicateField, invalidField, requiredField, tooMany } from '../../field-error.ts';
import type {
  CustomResourceColumnDefinition,
  CustomResourceDefinitionVersion,
  CustomResourceSubresourceScale,
} from '../../object.ts';
import { deepEqual } from '../../object-rules.ts';
import { checkEach } from '../../validation/checks.ts';
import type { DefaultCheck } from '../rules/check-rules.ts';
import { schemaOfVersion } from '../schema/decode-schema.ts';
import { type JsonSchema, entrySchema, fieldSchema } from '../schema/json-schema.ts';
import { schemaErrors } from './schema-errors.ts';

const columnTypes = ['boolean', 'date', 'integer', 'number', 'string'];
const columnFormats = ['byte', 'date', 'date-time', 'double', 'float', 'int32', 'int64', 'password'];
const selectableFieldsMax = 8;

type Shared = 'schema' | 'subresources' | 'additionalPrinterColumns' | 'selectableFields';

/**
 * The field paths for errors in a setting that is identical in all versions. Such a setting is validated only once, and
 * its errors name the legacy top-level field of `spec`.
 */
const sharedPlaces: Readonly<Record<Shared, string>> = {
  schema: 'spec.validation',
  subresources: 'spec.subresources',
  additionalPrinterColumns: 'spec.additionalPrinterColumns',
  selectableFields: 'spec.selectableFields',
};

/** Returns the names of the settings that are identical in all versions of a CRD. */
export function sharedParts(versions: readonly CustomResourceDefinitionVersion[]): ReadonlySet<Shared> {
  const [first] = versions;
  const parts = Object.keys(sharedPlaces) as Shared[];
  return new Set(parts.filter((part) => versions.every((one) => deepEqual(one[part], first?.[part]))));
}

interface Siblings {
  readonly isFirst: boolean;
  readonly shared: ReadonlySet<Shared>;
  /**
   * Checks default values against the schema's validation rules. All versions of the CRD share this check and its cost
   * budget.
   */
  readonly checkDefault: DefaultCheck;
}

export function versionErrors(
  version: CustomResourceDefinitionVersion,
  path: string,
  { isFirst, shared, checkDefault }: Siblings,
): readonly FieldError[] {
  const { subresources, additionalPrinterColumns, selectableFields = [] } = version;
  /**
   * Validates one setting of this version. A setting that is identical in all versions is reported only for the first
   * version.
   */
  const of = (part: Shared, errorsAt: (at: string) => readonly FieldError[]): readonly FieldError[] => {
    if (version[part] === undefined) return [];
    if (!shared.has(part)) return errorsAt(`${path}.${part}`);
    return isFirst ? errorsAt(sharedPlaces[part]) : [];
  };
  const schema = schemaOfVersion(version);
  const hasStatus = subresources?.status !== undefined;
  const selectable = selectableFields.map(({ jsonPath }) => jsonPath);
  return [
    ...deprecationErrors(version, `${path}.deprecationWarning`),
    ...of('schema', (at) => (schema ? schemaErrors(schema, `${at}.openAPIV3Schema`, { hasStatus, checkDefault }) : [])),
    ...of('subresources', (at) => (subresources?.scale ? scaleErrors(subresources.scale, `${at}.scale`) : [])),
    ...of('additionalPrinterColumns', (at) => checkEach(additionalPrinterColumns, at, columnErrors)),
    ...of('selectableFields', (at) => (schema ? selectableErrors(selectable, schema, at) : [])),
  ];
}

function deprecationErrors(
  { deprecated, deprecationWarning: text }: CustomResourceDefinitionVersion,
  path: string,
): readonly FieldError[] {
  if (text === undefined) return [];
  const refuse = (detail: string): FieldError => invalidField(path, text, detail);
  if (deprecated !== true) return [refuse('can only be set for deprecated versions')];
  const hidden = text.search(/[^\p{L}\p{M}\p{N}\p{P}\p{S} ]/u);
  const place = Buffer.byteLength(text.slice(0, Math.max(hidden, 0)));
  return [
    ...(Buffer.byteLength(text) > 256 ? [refuse('must be <= 256 characters long')] : []),
    ...(text === '' ? [refuse('must not be an empty string')] : []),
    ...(hidden < 0
      ? []
      : [refuse(`must only contain printable UTF-8 characters; non-printable character found at index ${place}`)]),
  ];
}

function columnErrors(column: CustomResourceColumnDefinition, path: string): readonly FieldError[] {
  const { name, type, format = '', jsonPath } = column;
  const oneOfTypes = `must be one of ${columnTypes.join(',')}`;
  return [
    ...(name === '' ? [requiredField(`${path}.name`)] : []),
    ...(type === '' ? [requiredField(`${path}.type`, oneOfTypes)] : []),
    ...(type === '' || columnTypes.includes(type) ? [] : [invalidField(`${path}.type`, type, oneOfTypes)]),
    ...(format === '' || columnFormats.includes(format)
      ? []
      : [invalidField(`${path}.format`, format, `must be one of ${columnFormats.join(',')}`)]),
    ...pathErrors(jsonPath, `${path}.JSONPath`),
  ];
}

function pathErrors(jsonPath: string, path: string): readonly FieldError[] {
  if (jsonPath === '') return [requiredField(path)];
  return jsonPath.startsWith('.') ? [] : [invalidField(path, jsonPath, 'must be a simple json path starting with .')];
}

function scaleErrors(scale: CustomResourceSubresourceScale, path: string): readonly FieldError[] {
  const { specReplicasPath, statusReplicasPath, labelSelectorPath = '' } = scale;
  const below = (name: string, jsonPath: string, roots: readonly string[], where: string): readonly FieldError[] => {
    const errors = pathErrors(jsonPath, `${path}.${name}`);
    if (errors.length > 0 || roots.some((root) => jsonPath.startsWith(root))) return errors;
    return [invalidField(`${path}.${name}`, jsonPath, `should be a json path under ${where}`)];
  };
  return [
    ...below('specReplicasPath', specReplicasPath, ['.spec.'], '.spec'),
    ...below('statusReplicasPath', statusReplicasPath, ['.status.'], '.status'),
    ...(labelSelectorPath === ''
      ? []
      : below('labelSelectorPath', labelSelectorPath, ['.spec.', '.status.'], 'either .spec or .status')),
  ];
}

function selectableErrors(paths: readonly string[], schema: JsonSchema, at: string): readonly FieldError[] {
  const known = new Set<string>();
  const errors = checkEach(paths, at, (jsonPath, itemPath) => {
    const path = `${itemPath}.jsonPath`;
    if (jsonPath === '') return [requiredField(path)];
    const found = schemaAt(jsonPath, schema);
    if (typeof found === 'string') return [invalidField(path, jsonPath, `is an invalid path: ${found}`)];
    const isKnown = known.has(jsonPath);
    known.add(jsonPath);
    const typeText =
      'must point to a field of type string, boolean or integer. Enum string fields and strings with formats are allowed.';
    return [
      ...(/^\.metadata(?:\.|$)/u.test(jsonPath)
        ? [invalidField(path, jsonPath, 'must not point to fields in metadata')]
        : []),
      ...(['string', 'boolean', 'integer'].includes(found.type ?? '') ? [] : [invalidField(path, jsonPath, typeText)]),
      ...(isKnown ? [duplicateField(path, jsonPath)] : []),
    ];
  });
  return known.size > selectableFieldsMax ? [...errors, tooMany(at, known.size, selectableFieldsMax)] : errors;
}

/** Returns the schema of the field that a JSON path points to, or an error message if the path is invalid. */
function schemaAt(jsonPath: string, root: JsonSchema): JsonSchema | string {
  let schema = root;
  const tokens = jsonPath.match(/[.[\]]|[^.[\]]+/gu) ?? [];
  for (let index = 0; index < tokens.length; index += 2) {
    const [delimiter, name] = tokens.slice(index, index + 2);
    if (delimiter === '[') return 'array notation is not allowed';
    if (delimiter !== '.') return `expected [ or . but got: ${delimiter}`;
    if (name === undefined) return 'unexpected end of JSON path';
    const next = schema.properties ? fieldSchema(schema, name) : entrySchema(schema);
    if (!next) return 'does not refer to a valid field';
    schema = next;
  }
  return schema;
}
