/**
 * Splits a value into the parts that server-side apply can assign to different managers: the fields of a struct, the
 * entries of a map, and the items of a list. Scalars and atomic values have no parts.
 */
import { isRecord, stringifyExactJson } from '@flotilla/base';
import type { Field, Merging, Schema } from '../schema/schema.ts';

export type JsonRecord = Readonly<Record<string, unknown>>;

/**
 * A position in an object: the schema of the value there, and the markers (such as `listType`) that control how the
 * value is merged.
 */
export interface Place {
  readonly schema: Schema;
  readonly merging: Merging;
}

export type Shape =
  /** A scalar or atomic value, which is owned as a whole. */
  | { readonly type: 'leaf' }
  | {
      readonly type: 'struct';
      field(name: string): Field | undefined;
      readonly fields: Readonly<Record<string, Field>>;
      /** The schema and merge markers for fields that are not declared in `fields`. */
      readonly others: Place;
    }
  | { readonly type: 'map'; readonly values: Place }
  | { readonly type: 'set' }
  /** A list of objects in which each item is identified by the values of its key fields. */
  | {
      readonly type: 'items';
      readonly keys: readonly string[];
      readonly sortedKeys: readonly string[];
      readonly item: Place;
    };

const leaf: Shape = { type: 'leaf' };
const anyLeaf: Place = { schema: { type: 'raw' }, merging: {} };

const shapes = new WeakMap<Place, Shape>();

export function resolveShape(place: Place): Shape {
  const { type } = place.schema;
  if (type !== 'model' && type !== 'map' && type !== 'list') return leaf;
  const known = shapes.get(place);
  if (known) return known;
  const shape = newShape(place);
  shapes.set(place, shape);
  return shape;
}

function newShape({ schema, merging }: Place): Shape {
  if (merging.mapType === 'atomic') return leaf;
  switch (schema.type) {
    case 'model': {
      const { atomic, fields, others } = schema;
      // The `mapType` of a field overrides that of its struct. For example, ObjectReference is atomic, but `claimRef`
      // is a granular ObjectReference.
      if (atomic && merging.mapType !== 'granular') return leaf;
      return {
        type: 'struct',
        fields,
        field: (name) => (Object.hasOwn(fields, name) ? fields[name] : undefined),
        others: others ? { schema: others, merging: {} } : anyLeaf,
      };
    }
    case 'map':
      return { type: 'map', values: { schema: schema.values, merging: schema.merging ?? {} } };
    case 'list':
      return listShape({ schema: schema.items, merging: schema.merging ?? {} }, merging);
    default:
      return leaf;
  }
}

/**
 * Returns the shape that determines how a list is merged. Lists are atomic by default. If a list has no `listType`, its
 * strategic merge patch markers (`patchStrategy`, `patchMergeKey`) are used instead.
 */
function listShape(item: Place, { listType, mapKeys, patchStrategy, patchMergeKey }: Merging): Shape {
  if (listType === 'map' && mapKeys) return { type: 'items', keys: mapKeys, sortedKeys: mapKeys.toSorted(), item };
  if (listType === 'set') return { type: 'set' };
  if (listType !== undefined || patchStrategy?.includes('merge') !== true) return leaf;
  return patchMergeKey === undefined
    ? { type: 'set' }
    : { type: 'items', keys: [patchMergeKey], sortedKeys: [patchMergeKey], item };
}

/** One field, map entry or list item of a value, together with its schema and merge markers. */
export interface Inner {
  readonly place: Place;
  /** The value of this part, or null if several list items have the same key (see `duplicates`). */
  readonly value: unknown;
  /** All list items with this key, if there is more than one, such as two environment variables with the same name. */
  readonly duplicates?: unknown[];
}

const none: ReadonlyMap<string, Inner> = new Map();

/**
 * Splits a value into its fields, map entries or list items, keyed by path element. Null has no parts.
 * @returns undefined if the value is a leaf. A list in which an item lacks its keys is treated as a leaf.
 */
export function splitIntoParts(shape: Shape, value: unknown): ReadonlyMap<string, Inner> | undefined {
  if (value === null && shape.type !== 'leaf') return none;
  switch (shape.type) {
    case 'leaf':
      return undefined;
    case 'struct':
    case 'map':
      return isRecord(value) ? fieldsOf(shape, value) : undefined;
    case 'set':
    case 'items':
      return Array.isArray(value) ? itemsOf(shape, value) : undefined;
  }
}

function fieldsOf(shape: Extract<Shape, { type: 'struct' | 'map' }>, value: JsonRecord): Map<string, Inner> {
  const parts = new Map<string, Inner>();
  for (const key of Object.keys(value)) {
    const inner = value[key];
    if (inner === undefined) continue;
    parts.set(`f:${key}`, { place: fieldPlace(shape, key), value: inner });
  }
  return parts;
}

/**
 * Returns the schema and merge markers of one struct field or map entry. An undeclared field is a leaf, unless the
 * struct has a schema for additional fields.
 */
export function fieldPlace(shape: Extract<Shape, { type: 'struct' | 'map' }>, key: string): Place {
  return shape.type === 'map' ? shape.values : (shape.field(key) ?? shape.others);
}

const scalarPlace: Place = { schema: { type: 'string' }, merging: {} };

function itemsOf(
  shape: Extract<Shape, { type: 'set' | 'items' }>,
  items: readonly unknown[],
): Map<string, Inner> | undefined {
  const parts = new Map<string, Inner>();
  for (const value of items) {
    const element = itemElement(shape, value);
    if (element === undefined) return undefined;
    const place = shape.type === 'set' ? scalarPlace : shape.item;
    const known = parts.get(element);
    if (known?.duplicates) known.duplicates.push(value);
    else parts.set(element, known ? { place, value: null, duplicates: [known.value, value] } : { place, value });
  }
  return parts;
}

/** Returns the path element that identifies a list item in a field set, such as `k:{"name":"web"}` or `v:"x"`. */
export function itemElement(shape: Shape, item: unknown): string | undefined {
  return shape.type === 'items' ? keyElement(shape, item) : `v:${stringifyExactJson(item)}`;
}

/**
 * Returns the `k:{…}` path element of a list item. A key field that the item omits takes its default, such as TCP for
 * the protocol of a port, or else the zero value that Go would serialize.
 */
export function keyElement(
  { sortedKeys, item }: Extract<Shape, { type: 'items' }>,
  value: unknown,
): string | undefined {
  const { schema } = item;
  if (!isRecord(value) || schema.type !== 'model') return undefined;
  let pairs = '';
  for (const key of sortedKeys) {
    // A key field that is null is still used as a key. Validation reports its wrong type later.
    const given = value[key] === undefined ? (schema.fields[key]?.initial ?? schema.fields[key]?.unset) : value[key];
    if (given !== undefined) pairs += `${pairs === '' ? '' : ','}${JSON.stringify(key)}:${stringifyExactJson(given)}`;
  }
  return pairs === '' ? undefined : `k:{${pairs}}`;
}

const roots = new WeakMap<Schema, Place>();

/** Returns the `Place` (schema and merge markers) of the root of an object. */
export function rootPlace({ model }: { readonly model: Schema }): Place {
  const place = roots.get(model) ?? { schema: model, merging: {} };
  roots.set(model, place);
  return place;
}
