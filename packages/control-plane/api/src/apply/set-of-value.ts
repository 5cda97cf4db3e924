/**
 * Computes the set of fields that a value specifies. For an apply configuration, these are the fields that its manager
 * takes ownership of.
 */
import { isRecord } from '@flotilla/base';
import { type FieldSet, memberAlone, buildFieldSet } from './field-set.ts';
import { type Place, type Shape, splitIntoParts, fieldPlace, resolveShape } from './shape.ts';

/**
 * Returns the set of fields that a value specifies. Leaves, list items and map entries are members of the set. A struct
 * field that holds a non-empty struct or map is not a member itself, because it only serves as a container.
 */
export function setOfValue(place: Place, value: unknown): FieldSet {
  const shape = resolveShape(place);
  const parts = splitIntoParts(shape, value);
  if (!parts) return memberAlone;
  return buildFieldSet(
    false,
    [...parts].map(([element, inner]) => {
      const set = setOfValue(inner.place, inner.value);
      return [element, isNamed(shape, element, inner.value) ? { ...set, member: true } : set];
    }),
  );
}

/**
 * Returns true if a field, map entry or list item is itself a member of the field set. The only non-members are the
 * declared fields of a struct, and even those are members if their value is null or an empty object.
 */
function isNamed(shape: Shape, element: string, value: unknown): boolean {
  if (shape.type !== 'struct') return true;
  return value === null || (isRecord(value) && Object.keys(value).length === 0) || !shape.field(element.slice(2));
}

/**
 * Returns the set extended with every struct field on the path to one of its members. A manager that owns a nested
 * field thereby also owns the enclosing fields.
 */
export function withNamedFields(place: Place, set: FieldSet): FieldSet {
  const shape = resolveShape(place);
  if (shape.type === 'leaf' || set.children.size === 0) return set;
  const children = [...set.children].map(([element, child]): [string, FieldSet] => {
    const inner = innerPlace(shape, element);
    const named = inner ? withNamedFields(inner, child) : child;
    const isField = shape.type === 'struct' && shape.field(element.slice(2)) !== undefined;
    return [element, isField && child.children.size > 0 ? { member: true, children: named.children } : named];
  });
  return buildFieldSet(set.member, children);
}

/**
 * Adapts a field set to a schema that may have changed. If a value has become atomic, a manager that owned any part of
 * the value now owns the whole value.
 */
export function withAtomicValues(place: Place, set: FieldSet): FieldSet {
  if (set.children.size === 0) return set;
  const shape = resolveShape(place);
  if (shape.type === 'leaf') return memberAlone;
  const children = [...set.children].map(([element, child]): [string, FieldSet] => {
    const inner = innerPlace(shape, element);
    return [element, inner ? withAtomicValues(inner, child) : child];
  });
  return buildFieldSet(set.member, children);
}

export function innerPlace(shape: Shape, element: string): Place | undefined {
  switch (shape.type) {
    case 'struct':
      return fieldPlace(shape, element.slice(2));
    case 'map':
      return shape.values;
    case 'items':
      return shape.item;
    default:
      return undefined;
  }
}
