/**
 * The differences between two versions of an object, as sets of fields. An object, map or list that is new or gone belongs to the set
 * itself, beside what is in it; one that changed does not.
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
 * `applied` is `before` with a configuration merged into it, not yet decoded. Kubernetes compares the atomic values that it has from the
 * configuration literally with Go's form of the old ones: a condition without `lastProbeTime: null` is a change.
 */
type Form = 'decoded' | 'applied';

/** Undefined stands for absent. */
export function compareFieldByField(place: Place, before: unknown, after: unknown, form: Form = 'decoded'): Comparison {
  // Most of an object is unchanged, and checking that is faster than comparing it part by part.
  // Values without a schema may nest deeply, and each level would check all levels below it again.
  if (form === 'applied' || place.schema === anything ? before === after : deepEqual(before, after)) return nothing;
  const shape = resolveShape(place);
  if (shape.type === 'leaf') return compareLeaves(place, before, after, form);
  const parts = new Parts();
  if (shape.type === 'struct' || shape.type === 'map') parts.compareFields(shape, before, after, form);
  else parts.compareItems(shape, before, after, form);
  if (parts.count === 0) return compareLeaves(place, before, after, form);
  return {
    added: setWith(before === undefined, parts.added),
    // A value without a schema may change from a map to a scalar, or back.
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

/** Each item of a long list has the same fields, and V8 builds objects much faster from strings that it has seen before. */
function fieldElement(key: string): string {
  const known = fieldElements.get(key);
  if (known !== undefined) return known;
  const element = `f:${key}`;
  if (fieldElements.size === fieldElementsMax) fieldElements.clear();
  if (key.length < 64) fieldElements.set(key, element);
  return element;
}

const noFields: JsonRecord = {};

/** The differences between the parts of two values. Every write passes here, so it allocates only for parts that differ. */
class Parts {
  /** The number of parts that either value has. */
  count = 0;
  /** Whether one of the values is a leaf. */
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
    // A struct that only the configuration has was never in Go's form.
    const isLiteral = form === 'applied' && old === noFields;
    const visit = (key: string, one: unknown, other: unknown): void => {
      this.count++;
      if (one === other && one !== undefined) return;
      const place = fieldPlace(shape, key);
      const unset = isLiteral ? undefined : (place as Partial<Field>).unset;
      const difference = compareFieldByField(place, orUnset(one, unset, before), orUnset(other, unset, after), form);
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

/** Within an object that is there, some fields are never absent. */
function orUnset(value: unknown, unset: unknown, around: unknown): unknown {
  return value === undefined && around !== undefined && around !== null ? unset : value;
}

/** The items of a list that have the same key are one atomic value, which is another one than a single item with that key. */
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
