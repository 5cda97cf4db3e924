/**
 * Splits a value into the parts that can have their own owners: the fields of an object, the entries of a map, the
 * items of a list. Leaves and atomic values have no parts.
 */
import { isRecord } from '@flotilla/base';
import type { Field, Merging, Schema } from '../schema/schema.ts';

export type JsonRecord = Readonly<Record<string, unknown>>;

/** A schema and how it merges at its place. */
export interface Place {
  readonly schema: Schema;
  readonly merging: Merging;
}

export type Shape =
  /** One owner for all of it. */
  | { readonly type: 'leaf' }
  | {
      readonly type: 'struct';
      field(name: string): Field | undefined;
      readonly fields: Readonly<Record<string, Field>>;
      /** The place of fields that the schema does not name. */
      readonly others: Place;
    }
  | { readonly type: 'map'; readonly values: Place }
  | { readonly type: 'set' }
  /** A list of objects that are identified by the values of some of their fields. */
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
      // A field overrides its struct: `claimRef` is a granular ObjectReference.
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

/** Lists are atomic by default. Without a `listType`, the merge key of strategic merge patches decides. */
function listShape(item: Place, { listType, mapKeys, patchStrategy, patchMergeKey }: Merging): Shape {
  if (listType === 'map' && mapKeys) return { type: 'items', keys: mapKeys, sortedKeys: mapKeys.toSorted(), item };
  if (listType === 'set') return { type: 'set' };
  if (listType !== undefined || patchStrategy?.includes('merge') !== true) return leaf;
  return patchMergeKey === undefined
    ? { type: 'set' }
    : { type: 'items', keys: [patchMergeKey], sortedKeys: [patchMergeKey], item };
}

/** One part of a value: the element that leads to it in a field set, its place, and what is there. */
export interface Inner {
  readonly place: Place;
  /** Null for duplicates. */
  readonly value: unknown;
  /** The items of a list that have this key, if there are several, such as two variables of one name. */
  readonly duplicates?: unknown[];
}

const none: ReadonlyMap<string, Inner> = new Map();

/**
 * The parts of a value, by element; null has none. A list with items that lack their keys counts as a leaf.
 * @returns undefined for a leaf.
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

/** Fields that the schema does not know are leaves, unless it says what they are. */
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

/** The element that leads to an item of a list. */
export function itemElement(shape: Shape, item: unknown): string | undefined {
  return shape.type === 'items' ? keyElement(shape, item) : `v:${JSON.stringify(item)}`;
}

/** Keys that an item leaves out have their default, such as the protocol TCP of a port, or else the zero value that Go writes. */
export function keyElement(
  { sortedKeys, item }: Extract<Shape, { type: 'items' }>,
  value: unknown,
): string | undefined {
  const { schema } = item;
  if (!isRecord(value) || schema.type !== 'model') return undefined;
  let pairs = '';
  for (const key of sortedKeys) {
    // A null key still counts as a key. Validation then reports the wrong type.
    const given = value[key] === undefined ? (schema.fields[key]?.initial ?? schema.fields[key]?.unset) : value[key];
    if (given !== undefined) pairs += `${pairs === '' ? '' : ','}${JSON.stringify(key)}:${JSON.stringify(given)}`;
  }
  return pairs === '' ? undefined : `k:{${pairs}}`;
}

const roots = new WeakMap<Schema, Place>();

/** The place of a whole object. */
export function rootPlace({ model }: { readonly model: Schema }): Place {
  const place = roots.get(model) ?? { schema: model, merging: {} };
  roots.set(model, place);
  return place;
}
