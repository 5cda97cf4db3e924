/**
 * Finds the errors that prevent server-side apply from assigning a value's fields to managers: fields that are not in
 * the schema, values of the wrong type, and list items with missing or duplicate keys
 * (sigs.k8s.io/structured-merge-diff `typed`).
 */
import { isRecord, stringifyExactJson, isJsonNumber } from '@flotilla/base';
import { collectErrors, errorsToTell } from '../field-error.ts';
import { type Schema, anything } from '../schema/schema.ts';
import { pathText } from './field-set.ts';
import { type Place, type Shape, keyElement, resolveShape } from './shape.ts';

interface TypedError {
  /** The path of the field that has the error, such as `.spec.ports[port=1]`. */
  readonly field: string;
  readonly message: string;
}

export interface TypedOptions {
  /**
   * Whether a list may contain several items with the same key. This is allowed in an object that is already stored.
   */
  readonly allowDuplicates: boolean;
}

/**
 * Checks a value against its schema, and returns all errors as one message. Returns undefined if there are no errors.
 */
export function typedProblem(place: Place, value: unknown, options: TypedOptions): string | undefined {
  const { told, remark } = errorsToTell(errorsOf(place, value, options));
  const texts = [...told.map(({ field, message }) => (field === '' ? message : `${field}: ${message}`)), ...remark];
  return texts.length < 2 ? texts[0] : ['errors:', ...texts.map((text) => `  ${text}`)].join('\n');
}

function wrong(message: string): readonly TypedError[] {
  return [{ field: '', message }];
}

function below(element: string, errors: readonly TypedError[]): readonly TypedError[] {
  if (errors.length === 0) return errors;
  const path = pathText([element]);
  return errors.map(({ field, message }) => ({ field: path + field, message }));
}

function errorsOf(place: Place, value: unknown, options: TypedOptions): readonly TypedError[] {
  const { schema } = place;
  if (value === null || value === undefined || schema === anything) return [];
  switch (schema.type) {
    case 'model':
      return isRecord(value) ? fieldErrors(schema, value, options) : wrong(`expected map, got ${shown(value)}`);
    case 'map':
      if (!isRecord(value)) return wrong(`expected map, got ${shown(value)}`);
      return collectErrors(Object.keys(value), (key) =>
        below(`f:${key}`, errorsOf({ schema: schema.values, merging: schema.merging ?? {} }, value[key], options)),
      );
    case 'list':
      return Array.isArray(value) ? itemErrors(place, value, options) : wrong(`expected list, got ${shown(value)}`);
    default:
      return scalarErrors(schema, value);
  }
}

function fieldErrors(
  { fields, others }: Extract<Schema, { type: 'model' }>,
  value: Readonly<Record<string, unknown>>,
  options: TypedOptions,
): readonly TypedError[] {
  return collectErrors(Object.keys(value), (key) => {
    const field = Object.hasOwn(fields, key) ? fields[key] : others && { schema: others, merging: {} };
    return below(`f:${key}`, field ? errorsOf(field, value[key], options) : wrong('field not declared in schema'));
  });
}

/** Returns the errors in the items of a list. Checking stops at the first item for which no key can be determined. */
function itemErrors(place: Place, items: readonly unknown[], options: TypedOptions): readonly TypedError[] {
  const shape = resolveShape({ ...place, merging: { ...place.merging, mapType: 'granular' } });
  const { schema } = place;
  const item = schema.type === 'list' ? { schema: schema.items, merging: schema.merging ?? {} } : place;
  const known = new Set<string>();
  let hasEnded = false;
  return collectErrors(items, (value, index) => {
    if (hasEnded) return [];
    const element = elementOf(shape, value, index);
    if ('problem' in element) {
      hasEnded = true;
      return wrong(`element ${index}: ${element.problem}`);
    }
    const { key } = element;
    const errors = below(key, errorsOf(item, value, options));
    if (options.allowDuplicates || shape.type === 'leaf') return errors;
    if (known.has(key)) return [...wrong(`duplicate entries for key ${pathText([key])}`), ...errors];
    known.add(key);
    return errors;
  });
}

function elementOf(
  shape: Shape,
  value: unknown,
  index: number,
): { readonly key: string } | { readonly problem: string } {
  if (shape.type === 'set') {
    const without = 'associative list without keys has an element that';
    if (value === null) return { problem: `${without}'s an explicit null` };
    if (isRecord(value)) return { problem: `${without}'s a map type` };
    if (Array.isArray(value)) return { problem: 'not supported: associative list with lists as elements' };
    return { key: `v:${stringifyExactJson(value)}` };
  }
  if (shape.type !== 'items') return { key: `i:${index}` };
  if (value === null) return { problem: 'associative list with keys may not have a null element' };
  if (!isRecord(value)) return { problem: 'associative list with keys may not have non-map elements' };
  const key = keyElement(shape, value);
  const names = shape.keys.map((name) => JSON.stringify(name)).join(' ');
  const problem = `associative list with keys has an element that omits all key fields [${names}] (and doesn't have default values for any key fields)`;
  return key === undefined ? { problem } : { key };
}

/** Formats a value as Go prints it with `%v`. */
function plainText(value: unknown): string {
  if (Array.isArray(value)) return `[${value.map(plainText).join(' ')}]`;
  if (!isRecord(value)) return value === null ? '<nil>' : typeof value === 'string' ? value : stringifyExactJson(value);
  const entries = Object.entries(value).toSorted(([a], [b]) => (a < b ? -1 : 1));
  return `map[${entries.map(([key, inner]) => `${key}:${plainText(inner)}`).join(' ')}]`;
}

/** Formats a value as Go prints it with `%#v`. */
function sourceText(value: unknown): string {
  if (Array.isArray(value)) return `[]interface {}{${value.map(sourceText).join(', ')}}`;
  if (!isRecord(value)) return value === null ? 'interface {}(nil)' : stringifyExactJson(value);
  const entries = Object.entries(value).toSorted(([a], [b]) => (a < b ? -1 : 1));
  const texts = entries.map(([key, inner]) => `${JSON.stringify(key)}:${sourceText(inner)}`);
  return `map[string]interface {}{${texts.join(', ')}}`;
}

function shown(value: unknown): string {
  return `&{${plainText(value)}}`;
}

function scalarErrors({ type }: Schema, value: unknown): readonly TypedError[] {
  const goType = typeof value === 'boolean' ? 'bool' : Array.isArray(value) ? '[]interface {}' : typeof value;
  switch (type) {
    case 'string':
    case 'bytes':
      return typeof value === 'string'
        ? []
        : wrong(`expected string, got &value.valueUnstructured{Value:${sourceText(value)}}`);
    case 'boolean':
      return typeof value === 'boolean' ? [] : wrong(`expected boolean, got ${shown(value)}`);
    case 'int32':
    case 'int64':
    case 'double':
      return isJsonNumber(value)
        ? []
        : wrong(`expected numeric (int or float), got ${goType === 'object' ? 'map[string]interface {}' : goType}`);
    case 'intOrString':
      return typeof value === 'object' ? wrong(`expected any scalar, got ${shown(value)}`) : [];
    default:
      return [];
  }
}
