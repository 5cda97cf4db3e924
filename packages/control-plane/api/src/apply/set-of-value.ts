/** The fields that a value names. An applied configuration takes ownership of them. */
import { isRecord } from '@flotilla/base';
import { type FieldSet, memberAlone, buildFieldSet } from './field-set.ts';
import { type Place, type Shape, splitIntoParts, fieldPlace, resolveShape } from './shape.ts';

/**
 * Leaves, items of lists and entries of maps belong to the set; a non-empty object or map does not, because it exists
 * only for its content.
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

/** Whether a part is owned by itself. All parts are, except non-empty fields of a struct. */
function isNamed(shape: Shape, element: string, value: unknown): boolean {
  if (shape.type !== 'struct') return true;
  return value === null || (isRecord(value) && Object.keys(value).length === 0) || !shape.field(element.slice(2));
}

/** The set with the fields of structs that lead to its members: the owner of a part also owns the path to it. */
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

/** The set under a schema that may have changed: the owner of a part of what is now atomic owns all of it. */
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
