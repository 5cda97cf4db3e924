/**
 * Computes the differences between two versions of an object, as sets of added, modified and removed fields. A struct,
 * map or list that was added or removed is itself a member of the set, together with its contents. If only its contents
 * changed, it is not a member itself.
 */
import { isRecord } from '@flotilla/base';
import { deepEqual, getOwnEntry } from '../object-rules.ts';
import { alwaysWritten, inGoForm } from '../go-form.ts';
import { type Field, anything } from '../schema/schema.ts';
import { type FieldSet, emptySet, isEmptySet, memberAlone } from './field-set.ts';
import {
  type Inner,
  type JsonRecord,
  type Place,
  type Shape,
  splitIntoParts,
  fieldPlace,
  resolveShape,
} from './shape.ts';

export interface Comparison {
  readonly added: FieldSet;
  readonly modified: FieldSet;
  readonly removed: FieldSet;
}

const nothing: Comparison = { added: emptySet, modified: emptySet, removed: emptySet };
const leafAdded: Comparison = { ...nothing, added: memberAlone };
const leafModified: Comparison = { ...nothing, modified: memberAlone };
const leafRemoved: Comparison = { ...nothing, removed: memberAlone };

export function isSame({ added, modified, removed }: Comparison): boolean {
  return isEmptySet(added) && isEmptySet(modified) && isEmptySet(removed);
}

/**
 * The form of the `after` value in a comparison. `applied` means that `after` is `before` with an apply configuration
 * merged into it, and has not been decoded yet. In that case Kubernetes serializes the old atomic values as Go does,
 * and compares them literally with those in the configuration. For example, a condition that omits
 * `lastProbeTime: null` is then a change.
 */
type Form = 'decoded' | 'applied';

/**
 * Returns the fields that were added, modified and removed between `before` and `after`. Either value may be undefined,
 * which means that it is absent.
 */
export function compareFieldByField(place: Place, before: unknown, after: unknown, form: Form = 'decoded'): Comparison {
  // Most of an object is unchanged, and a deep equality check is faster than a comparison field by field. Schemaless
  // values are only checked for identity, because they may nest deeply and each level would repeat the deep check of
  // all levels below it.
  if (form === 'applied' || place.schema === anything ? before === after : deepEqual(before, after)) return nothing;
  const shape = resolveShape(place);
  if (shape.type === 'leaf') return compareLeaves(place, before, after, form);
  const parts = new Parts();
  if (shape.type === 'struct' || shape.type === 'map') parts.compareFields(shape, before, after, form);
  else parts.compareItems(shape, before, after, form);
  if (parts.count === 0) return compareLeaves(place, before, after, form);
  return {
    added: setWith(before === undefined, parts.added),
    // A schemaless value that changes from a map to a scalar, or the reverse, is itself modified.
    modified: setWith(before !== undefined && after !== undefined && parts.isOneSided, parts.modified),
    removed: setWith(after === undefined, parts.removed),
  };
}

type Children = Map<string, FieldSet> | undefined;

function setWith(member: boolean, children: Children): FieldSet {
  if (children) return { member, children };
  return member ? memberAlone : emptySet;
}

const fieldElements = new Map<string, string>();
const fieldElementsMax = 4096;

/**
 * Returns the path element `f:KEY` for a field, from a cache. Every item of a long list has the same fields, and V8
 * builds objects much faster from key strings that it has seen before.
 */
function fieldElement(key: string): string {
  const known = fieldElements.get(key);
  if (known !== undefined) return known;
  const element = `f:${key}`;
  if (fieldElements.size === fieldElementsMax) fieldElements.clear();
  if (key.length < 64) fieldElements.set(key, element);
  return element;
}

const noFields: JsonRecord = {};

/**
 * Collects the differences between the fields or list items of two values. This code runs on every write, so it
 * allocates memory only for the parts that differ.
 */
class Parts {
  /** The number of fields or list items that were found in either value. */
  count = 0;
  /** True if only one of the two values has fields or items to compare, and the other is a scalar or absent. */
  isOneSided = false;
  added: Children;
  modified: Children;
  removed: Children;

  compareFields(shape: Extract<Shape, { type: 'struct' | 'map' }>, before: unknown, after: unknown, form: Form): void {
    const [hasOld, hasNew] = [before === null || isRecord(before), after === null || isRecord(after)];
    if (!hasOld && !hasNew) return;
    this.isOneSided = hasOld !== hasNew;
    const old = isRecord(before) ? before : noFields;
    const now = isRecord(after) ? after : noFields;
    // A struct that exists only in the apply configuration was never serialized by Go, so its absent fields are not
    // replaced with Go's zero values.
    const isLiteral = form === 'applied' && old === noFields;
    const visit = (key: string, one: unknown, other: unknown): void => {
      this.count++;
      if (one === other && one !== undefined) return;
      const place = fieldPlace(shape, key);
      const unset = isLiteral ? undefined : (place as Partial<Field>).unset;
      const previous = orUnset(one, unset, before);
      const isNull = form === 'applied' && other !== undefined && isNullInGo(place, previous);
      const difference = compareFieldByField(place, isNull ? null : previous, orUnset(other, unset, after), form);
      if (difference !== nothing) this.#add(shape.type === 'struct' ? fieldElement(key) : `f:${key}`, difference);
    };
    for (const key in now) if (now[key] !== undefined) visit(key, getOwnEntry(old, key), now[key]);
    for (const key in old)
      if (old[key] !== undefined && getOwnEntry(now, key) === undefined) visit(key, old[key], undefined);
    if (shape.type === 'map') return;
    for (const [key] of alwaysWritten(shape.fields)) {
      if (old[key] === undefined && now[key] === undefined) visit(key, undefined, undefined);
    }
  }

  compareItems(shape: Shape, before: unknown, after: unknown, form: Form): void {
    const [old, now] = [splitIntoParts(shape, before), splitIntoParts(shape, after)];
    this.isOneSided = !old || !now;
    this.count = (old?.size ?? 0) + (now?.size ?? 0);
    for (const [element, item] of now ?? []) this.#add(element, compareItem(old?.get(element), item, form));
    for (const [element, item] of old ?? [])
      if (!now?.has(element)) this.#add(element, compareItem(item, undefined, form));
  }

  #add(element: string, { added, modified, removed }: Comparison): void {
    if (added !== emptySet) (this.added ??= new Map()).set(element, added);
    if (modified !== emptySet) (this.modified ??= new Map()).set(element, modified);
    if (removed !== emptySet) (this.removed ??= new Map()).set(element, removed);
  }
}

/**
 * Returns `value`, or `unset` if the field is absent but its parent object (`around`) exists. Go always serializes some
 * fields of an existing struct, so those fields are never really absent.
 */
function orUnset(value: unknown, unset: unknown, around: unknown): unknown {
  return value === undefined && around !== undefined && around !== null ? unset : value;
}

/**
 * Returns true if a stored value is an empty list that Go serializes as null, such as the `rules` of a Role. To
 * apply null to such a list changes nothing, whereas to apply `[]` counts as a change.
 */
function isNullInGo({ unset }: Partial<Field>, value: unknown): boolean {
  return unset !== undefined && Array.isArray(value) && value.length === 0;
}

/**
 * Compares the old and the new list item that share a merge key. Several items with the same key are treated as a
 * single atomic value, which is distinct from one item with that key.
 */
function compareItem(one: Inner | undefined, other: Inner | undefined, form: Form): Comparison {
  const place = (one ?? other)?.place;
  if (!place) return nothing;
  if (one?.duplicates && other?.duplicates) return deepEqual(one.duplicates, other.duplicates) ? nothing : leafModified;
  if (one?.duplicates) return { ...compareFieldByField(place, undefined, other?.value, form), removed: memberAlone };
  if (other?.duplicates) return { ...compareFieldByField(place, one?.value, undefined, form), added: memberAlone };
  return compareFieldByField(place, one?.value, other?.value, form);
}

function compareLeaves({ schema }: Place, before: unknown, after: unknown, form: Form): Comparison {
  if (before === undefined) return leafAdded;
  if (after === undefined) return leafRemoved;
  const isEqual = deepEqual(inGoForm(schema, before), form === 'applied' ? after : inGoForm(schema, after));
  return isEqual ? nothing : leafModified;
}
