/**
 * The differences between two versions of an object, as sets of fields. An object, map or list that is new or gone belongs to the set
 * itself, beside what is in it; one that changed does not.
 */
import { deepEqual } from '../object-rules.ts';
import type { Field } from '../schema/schema.ts';
import { type FieldSet, emptySet, isEmptySet, memberAlone, setOf } from './field-set.ts';
import { type Inner, type Place, type Shape, partsOf, shapeOf } from './shape.ts';

export interface Comparison {
  readonly added: FieldSet;
  readonly modified: FieldSet;
  readonly removed: FieldSet;
}

const nothing: Comparison = { added: emptySet, modified: emptySet, removed: emptySet };

export function isSame({ added, modified, removed }: Comparison): boolean {
  return isEmptySet(added) && isEmptySet(modified) && isEmptySet(removed);
}

/** Undefined stands for absent. */
export function compare(place: Place, before: unknown, after: unknown): Comparison {
  // Most of an object is unchanged, and checking that is faster than comparing it part by part.
  if (deepEqual(before, after)) return nothing;
  const shape = shapeOf(place);
  const old = partsOf(shape, before);
  const now = partsOf(shape, after);
  const elements = elementsOf(shape, old, now);
  if (isWhole(before, old) || isWhole(after, now) || elements.size === 0) return compareLeaves(before, after);

  const added: [string, FieldSet][] = [];
  const modified: [string, FieldSet][] = [];
  const removed: [string, FieldSet][] = [];
  for (const element of elements) {
    const one = old?.get(element);
    const other = now?.get(element);
    const inner = one?.place ?? other?.place ?? fieldAt(shape, element);
    if (!inner) continue;
    const difference = compare(
      inner,
      one ? one.value : absentValue(shape, element, before),
      other ? other.value : absentValue(shape, element, after),
    );
    added.push([element, difference.added]);
    modified.push([element, difference.modified]);
    removed.push([element, difference.removed]);
  }
  return {
    added: setOf(before === undefined, added),
    modified: setOf(false, modified),
    removed: setOf(after === undefined, removed),
  };
}

/** Whether a value exists and has no parts. */
function isWhole(value: unknown, parts: ReadonlyMap<string, Inner> | undefined): boolean {
  return value !== undefined && parts === undefined;
}

function compareLeaves(before: unknown, after: unknown): Comparison {
  if (before === undefined) return { ...nothing, added: memberAlone };
  if (after === undefined) return { ...nothing, removed: memberAlone };
  return { ...nothing, modified: memberAlone };
}

type Parts = ReadonlyMap<string, Inner> | undefined;

function elementsOf(shape: Shape, old: Parts, now: Parts): ReadonlySet<string> {
  const constant = shape.type === 'struct' ? constantFields(shape.fields) : [];
  return new Set([...(old?.keys() ?? []), ...(now?.keys() ?? []), ...constant]);
}

const constantFieldsOf = new WeakMap<Readonly<Record<string, Field>>, readonly string[]>();

/** Fields that are always there, if only with their zero value. */
function constantFields(fields: Readonly<Record<string, Field>>): readonly string[] {
  const known = constantFieldsOf.get(fields);
  if (known) return known;
  const found = Object.entries(fields).flatMap(([name, field]) => (field.unset !== undefined ? [`f:${name}`] : []));
  constantFieldsOf.set(fields, found);
  return found;
}

function fieldAt(shape: Shape, element: string): Field | undefined {
  return shape.type === 'struct' ? shape.field(element.slice(2)) : undefined;
}

/** Within an object that is there, some fields are never absent. */
function absentValue(shape: Shape, element: string, around: unknown): unknown {
  const field = fieldAt(shape, element);
  return around === undefined || around === null ? undefined : field?.unset;
}
