/**
 * The differences between two versions of an object, as sets of fields. An object, map or list that is new or gone belongs to the set
 * itself, beside what is in it; one that changed does not.
 */
import { deepEqual } from '../object-rules.ts';
import { alwaysWritten, inGoForm } from '../go-form.ts';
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

/**
 * `applied` is `before` with a configuration merged into it, not yet decoded. Kubernetes compares the atomic values that it has from the
 * configuration literally with Go's form of the old ones: a condition without `lastProbeTime: null` is a change.
 */
type Form = 'decoded' | 'applied';

/** Undefined stands for absent. */
export function compare(place: Place, before: unknown, after: unknown, form: Form = 'decoded'): Comparison {
  // Most of an object is unchanged, and checking that is faster than comparing it part by part.
  if (form === 'applied' ? before === after : deepEqual(before, after)) return nothing;
  const shape = shapeOf(place);
  const old = partsOf(shape, before);
  const now = partsOf(shape, after);
  if (!old && !now) return compareLeaves(place, before, after, form);
  const elements = elementsOf(shape, old, now);
  if (elements.size === 0) return compareLeaves(place, before, after, form);

  const added: [string, FieldSet][] = [];
  const modified: [string, FieldSet][] = [];
  const removed: [string, FieldSet][] = [];
  for (const element of elements) {
    const one = old?.get(element) ?? absentPart(shape, element, before);
    const other = now?.get(element) ?? absentPart(shape, element, after);
    const difference = compareParts(one, other, form);
    if (difference.added !== emptySet) added.push([element, difference.added]);
    if (difference.modified !== emptySet) modified.push([element, difference.modified]);
    if (difference.removed !== emptySet) removed.push([element, difference.removed]);
  }
  return {
    added: setOf(before === undefined, added),
    // A value without a schema may change from a map to a scalar, or back.
    modified: setOf(before !== undefined && after !== undefined && (!old || !now), modified),
    removed: setOf(after === undefined, removed),
  };
}

/** The items of a list that have the same key are one atomic value, which is another one than a single item with that key. */
function compareParts(one: Inner | undefined, other: Inner | undefined, form: Form): Comparison {
  const place = (one ?? other)?.place;
  if (!place) return nothing;
  if (one?.duplicates && other?.duplicates)
    return deepEqual(one.duplicates, other.duplicates) ? nothing : { ...nothing, modified: memberAlone };
  if (one?.duplicates) return { ...compare(place, undefined, other?.value, form), removed: memberAlone };
  if (other?.duplicates) return { ...compare(place, one?.value, undefined, form), added: memberAlone };
  return compare(place, one?.value, other?.value, form);
}

function compareLeaves({ schema }: Place, before: unknown, after: unknown, form: Form): Comparison {
  if (before === undefined) return { ...nothing, added: memberAlone };
  if (after === undefined) return { ...nothing, removed: memberAlone };
  const isEqual = deepEqual(inGoForm(schema, before), form === 'applied' ? after : inGoForm(schema, after));
  return isEqual ? nothing : { ...nothing, modified: memberAlone };
}

type Parts = ReadonlyMap<string, Inner> | undefined;

function elementsOf(shape: Shape, old: Parts, now: Parts): ReadonlySet<string> {
  const constant = shape.type === 'struct' ? alwaysWritten(shape.fields) : [];
  return new Set([...(old?.keys() ?? []), ...(now?.keys() ?? []), ...constant.map(([name]) => `f:${name}`)]);
}

/** Within an object that is there, some fields are never absent. */
function absentPart(shape: Shape, element: string, around: unknown): Inner | undefined {
  if (shape.type !== 'struct' || around === undefined || around === null) return undefined;
  const field: Field | undefined = shape.field(element.slice(2));
  return field?.unset === undefined ? undefined : { place: field, value: field.unset };
}
