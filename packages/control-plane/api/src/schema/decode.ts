/**
 * Decodes untyped JSON into typed objects, as the Kubernetes decoder does. A value of the wrong type is an error.
 * Unknown fields are dropped and reported, so that strict mode can reject them. Nulls and empty optional lists and maps
 * are treated as absent, missing required fields get their zero value, and quantities and times are canonicalized.
 * Rules about values are checked later, by validation.
 *
 * Every write is decoded here, so speed matters. The decoder visits only the fields that are present, and builds a
 * field path only for an error message. It copies only the parts that it changes, and the result shares all other parts
 * with the input.
 */
import { type OperatingError, isRecord } from '@flotilla/base';
import { shownPath, strictProblemsMax } from './duplicate-keys.ts';
import { goTypes, goJsonTypeName, scalarDecoders, scalarZeros, undecodableError } from './scalar.ts';
import type { Field, Model, Schema } from './schema.ts';

export interface Decoded<T> {
  readonly object: T;
  /**
   * Messages such as `unknown field "spec.foo"` or `duplicate field "spec.foo"`. They are errors with
   * `fieldValidation=Strict`, and warnings with `Warn`.
   */
  readonly strictProblems: readonly string[];
}

/**
 * The decoder's current position in the object. Steps are pushed when it descends and popped when it returns. An error
 * ends decoding, so the steps are not popped in that case.
 */
interface Walk {
  /** The path to the current value: object keys as strings, and list indexes as numbers. */
  readonly steps: (string | number)[];
  /** The models that enclose the current value, with the innermost last. */
  readonly models: Model[];
  readonly problems: string[];
}

/**
 * Formats a field path, such as `spec.containers[0].name`. With `indexes: false`, list indexes are omitted, as in the
 * errors of Go's decoder.
 */
function pathText(steps: readonly (string | number)[], { indexes }: { readonly indexes: boolean }): string {
  const parts = steps.map((step) => {
    if (typeof step === 'number') return indexes ? `[${step}]` : '';
    return `.${step}`;
  });
  return parts.join('').slice(1);
}

function shortName({ name }: Model): string {
  return name.slice(name.lastIndexOf('.') + 1);
}

function goType(schema: Schema): string {
  switch (schema.type) {
    case 'list':
      return `[]${goType(schema.items)}`;
    case 'map':
      return `map[string]${goType(schema.values)}`;
    case 'model':
      return `v1.${shortName(schema)}`;
    default:
      return goTypes[schema.type];
  }
}

function wrongType(schema: Schema, value: unknown, { steps, models }: Walk): OperatingError {
  const model = models.at(-1);
  const where = model ? `Go struct field ${shortName(model)}.${pathText(steps, { indexes: false })}` : 'Go value';
  return undecodableError(
    `json: cannot unmarshal ${goJsonTypeName(value, schema.type)} into ${where} of type ${goType(schema)}`,
  );
}

function decodeValue(schema: Schema, value: unknown, walk: Walk): unknown {
  switch (schema.type) {
    case 'model':
      return decodeModel(schema, value, walk);
    case 'list':
      if (!Array.isArray(value)) throw wrongType(schema, value, walk);
      return decodeList(schema.items, value, walk);
    case 'map':
      if (!isRecord(value)) throw wrongType(schema, value, walk);
      return decodeMap(schema.values, value, walk);
    default: {
      const decoded = scalarDecoders[schema.type](value);
      if (decoded !== undefined) return decoded;
      if (schema.type === 'int64' && typeof value === 'bigint') return decodeLargeInteger(value, walk);
      throw wrongType(schema, value, walk);
    }
  }
}

/**
 * The int64 fields that may hold a bigint, although their type says `number`. Code that computes with one of them must
 * convert it first. The other int64 fields are counts, sizes and IDs that never come near 2^53.
 */
const largeIntegerFields: ReadonlySet<unknown> = new Set([
  'activeDeadlineSeconds',
  'gracePeriodSeconds',
  'int',
  'ints',
  'observedGeneration',
  'revision',
  'startingDeadlineSeconds',
  'terminationGracePeriodSeconds',
  'tolerationSeconds',
]);

function decodeLargeInteger(value: bigint, { steps }: Walk): bigint {
  if (largeIntegerFields.has(steps.findLast((step) => typeof step === 'string'))) return value;
  throw undecodableError(`json: ${pathText(steps, { indexes: true })} does not support integers beyond 2^53`);
}

function decodeList(schema: Schema, list: readonly unknown[], walk: Walk): unknown {
  // All empty structs in a list share one decoded result. This saves memory, because `{}` is the shortest item and a
  // request body can contain a huge number of them.
  let empty: unknown;
  const items = list.map((item, index) => {
    if (schema.type !== 'model' || !isEmptyStruct(item)) return decodeItem(schema, item, { step: index, walk });
    return (empty ??= decodeItem(schema, item, { step: index, walk }));
  });
  return items.every((item, index) => item === list[index]) ? list : items;
}

function isEmptyStruct(value: unknown): boolean {
  if (!isRecord(value)) return value === null;
  for (const _ in value) return false;
  return true;
}

function decodeMap(schema: Schema, map: Readonly<Record<string, unknown>>, walk: Walk): unknown {
  const keys = Object.keys(map);
  const items = keys.map((key) => decodeItem(schema, map[key], { step: key, walk }));
  if (keys.every((key, index) => items[index] === map[key])) return map;
  return Object.fromEntries(keys.map((key, index) => [key, items[index]]));
}

function decodeItem(
  schema: Schema,
  item: unknown,
  { step, walk }: { readonly step: string | number; readonly walk: Walk },
): unknown {
  walk.steps.push(step);
  const decoded = decodeValue(schema, item ?? emptyValue(schema), walk);
  walk.steps.pop();
  return decoded;
}

/** Returns the zero value of a schema, which Go's decoder uses for a null in a non-nullable position. */
export function emptyValue(schema: Schema): unknown {
  if (schema.type === 'list') return [];
  if (schema.type === 'map' || schema.type === 'model') return {};
  return scalarZeros[schema.type];
}

interface FieldTable {
  readonly byName: ReadonlyMap<string, Field>;
  /** The fields that a decoded object always has, even if the input omits them. */
  readonly present: readonly (readonly [string, Field])[];
}

const tables = new WeakMap<Model, FieldTable>();

function tableOf(model: Model): FieldTable {
  const known = tables.get(model);
  if (known) return known;
  const all = Object.entries(model.fields);
  const table = { byName: new Map(all), present: all.filter(([, { required, filled }]) => required || filled) };
  tables.set(model, table);
  return table;
}

function decodeModel(model: Model, value: unknown, walk: Walk): unknown {
  if (!isRecord(value)) throw wrongType(model, value, walk);
  const { steps, models } = walk;
  const { byName, present } = tableOf(model);
  /**
   * A copy of the input, created at the first change. Only known field names are assigned to it, so `__proto__` cannot
   * be set.
   */
  let copy: Record<string, unknown> | undefined;
  models.push(model);
  for (const key in value) {
    const field = byName.get(key);
    steps.push(key);
    if (!field) reportUnknown(walk);
    const decoded = field && decodeField(field, value[key], walk);
    steps.pop();
    if (decoded === undefined || decoded !== value[key]) copy ??= fieldsBefore(value, key);
    if (copy && decoded !== undefined) copy[key] = decoded;
  }
  for (const [key, field] of present) {
    if ((copy ?? value)[key] !== undefined) continue;
    steps.push(key);
    const absent = absentValue(field, walk);
    if (absent !== undefined) (copy ??= { ...value })[key] = absent;
    steps.pop();
  }
  models.pop();
  return copy ?? value;
}

function fieldsBefore(value: Readonly<Record<string, unknown>>, end: string): Record<string, unknown> {
  const fields: Record<string, unknown> = {};
  for (const key in value) {
    if (key === end) break;
    fields[key] = value[key];
  }
  return fields;
}

/**
 * Decodes the value of a struct field. Returns undefined if the value is treated as absent, such as null or an empty
 * optional list.
 */
function decodeField({ schema, required, isLeftOutEmpty, keepsEmpty }: Field, value: unknown, walk: Walk): unknown {
  if (value === null || value === undefined) return undefined;
  const decoded = decodeValue(schema, value, walk);
  const isAbsence = isLeftOutEmpty === true ? isZero(schema, decoded) : !required && isEmptyCollection(schema, decoded);
  return !isAbsence || keepsEmpty === true ? decoded : undefined;
}

function absentValue({ schema, filled }: Field, walk: Walk): unknown {
  if (schema.type !== 'model') return emptyValue(schema);
  return filled ? decodeModel(schema, {}, walk) : undefined;
}

function isZero(schema: Schema, value: unknown): boolean {
  return value === '' || value === 0 || value === false || isEmptyCollection(schema, value);
}

function isEmptyCollection(schema: Schema, value: unknown): boolean {
  if (schema.type === 'list') return Array.isArray(value) && value.length === 0;
  return schema.type === 'map' && isRecord(value) && Object.keys(value).length === 0;
}

function reportUnknown({ steps, problems }: Walk): void {
  if (problems.length >= strictProblemsMax) return;
  problems.push(`unknown field ${JSON.stringify(shownPath(pathText(steps, { indexes: true })))}`);
}

/**
 * Decodes parsed JSON into an object of the model's type.
 * @throws OperatingError `API_UNDECODABLE` or `API_BAD_QUANTITY` if a value does not have the type that the schema
 *   requires.
 */
export function decode<T>(model: Model<T>, value: unknown): Decoded<T> {
  const walk: Walk = { steps: [], models: [], problems: [] };
  const object = decodeModel(model, value, walk);
  // The cast is safe because `decodeModel` has just checked the object against the schema from which T is derived.
  return { object: object as T, strictProblems: walk.problems };
}

/**
 * Replaces the nulls that Go writes for nil slices and maps with empty lists and maps, as `decode` would. Unlike
 * `decode`, it keeps unknown fields and mutates `value`, so pass only a freshly parsed value.
 */
export function fillNullLists(schema: Schema, value: unknown): void {
  if (schema.type === 'list' && Array.isArray(value)) for (const item of value) fillNullLists(schema.items, item);
  if (!isRecord(value)) return;
  if (schema.type === 'map') for (const item of Object.values(value)) fillNullLists(schema.values, item);
  if (schema.type !== 'model') return;
  const { fields } = schema;
  for (const key of Object.keys(value)) {
    const field = Object.hasOwn(fields, key) ? fields[key] : undefined;
    if (!field) continue;
    const { type } = field.schema;
    if (value[key] !== null) fillNullLists(field.schema, value[key]);
    else if (field.filled && (type === 'list' || type === 'map'))
      Object.assign(value, { [key]: emptyValue(field.schema) });
  }
}
