/**
 * Decoding: unknown JSON in, a typed object out. It does what Kubernetes' decoder does: wrong types are an error,
 * unknown fields are dropped and reported (strict mode refuses them), nulls and empty optional lists and maps count as
 * absent, required fields get their zero value, quantities and times their canonical text. Value rules are validation,
 * not decoding.
 *
 * Every write passes here, so the walk visits what is given, not all that could be, and builds a path only for an error
 * message. It copies only what it changes: the result shares all other parts with the input.
 */
import { type OperatingError, isRecord } from '@flotilla/base';
import { shownPath, strictProblemsMax } from './duplicate-keys.ts';
import { goTypes, goJsonTypeName, scalarDecoders, scalarZeros, undecodableError } from './scalar.ts';
import type { Field, Model, Schema } from './schema.ts';

export interface Decoded<T> {
  readonly object: T;
  /** `unknown field "spec.foo"`, `duplicate field "spec.foo"`: errors with `Strict`, warnings with `Warn`. */
  readonly strictProblems: readonly string[];
}

/** The position of the walk. Steps are pushed on the way down and popped on the way up; an error ends the walk, so it may leave them. */
interface Walk {
  /** Keys, and indexes as numbers. */
  readonly steps: (string | number)[];
  /** The models around the place, the innermost last. */
  readonly models: Model[];
  readonly problems: string[];
}

/** `spec.containers[0].name`; without indexes as Go's decoder tells it. */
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
      if (decoded === undefined) throw wrongType(schema, value, walk);
      return decoded;
    }
  }
}

function decodeList(schema: Schema, list: readonly unknown[], walk: Walk): unknown {
  // Empty structs are the shortest items, so a body can have the most of them. They share one result.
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

/** Returns what Go's decoder makes of null where a value must stand. */
export function emptyValue(schema: Schema): unknown {
  if (schema.type === 'list') return [];
  if (schema.type === 'map' || schema.type === 'model') return {};
  return scalarZeros[schema.type];
}

interface FieldTable {
  readonly byName: ReadonlyMap<string, Field>;
  /** The fields that a decoded object has even if nothing was given. */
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
  /** Has known keys only, so none of them can be `__proto__`. */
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

/** Returns undefined for a value that counts as absent. */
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

/** Throws `API_UNDECODABLE` or `API_BAD_QUANTITY` on values that don't have the schema's types. */
export function decode<T>(model: Model<T>, value: unknown): Decoded<T> {
  const walk: Walk = { steps: [], models: [], problems: [] };
  const object = decodeModel(model, value, walk);
  // The walk has just checked the object against the schema that T is derived from.
  return { object: object as T, strictProblems: walk.problems };
}

/**
 * Replaces the nulls that Go writes for nil slices and maps with the empty values that `decode` gives such fields. Unlike `decode` it
 * keeps unknown fields, and works in place: the value must be freshly parsed.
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
