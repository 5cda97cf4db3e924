/**
 * Sets of fields of an object, as `managedFields` records who wrote what (sigs.k8s.io/structured-merge-diff `fieldpath`). A set is
 * a tree: an element leads to what is inside it, and may itself belong to the set.
 *
 *     {"f:metadata":{"f:labels":{".":{},"f:app":{}}}}      the labels, and the label `app`
 *
 * The text of an element is its key in that JSON:
 *
 *     f:NAME    a field of an object            k:{"name":"web"}   an item of a list of objects, by its keys
 *     v:"x"     a value in a list that is a set  i:3                an item by its index
 */
import { createBoundedMap, isRecord } from '@flotilla/base';

export interface FieldSet {
  /** Whether the place itself belongs to the set, not only places inside it. */
  readonly member: boolean;
  readonly children: ReadonlyMap<string, FieldSet>;
}

const noChildren: ReadonlyMap<string, FieldSet> = new Map();
export const emptySet: FieldSet = { member: false, children: noChildren };
export const memberAlone: FieldSet = { member: true, children: noChildren };

export function isEmptySet({ member, children }: FieldSet): boolean {
  return !member && children.size === 0;
}

/** A set of places inside one; children that are empty are left out. */
export function setOf(member: boolean, children: Iterable<readonly [string, FieldSet]>): FieldSet {
  const kept = new Map<string, FieldSet>();
  for (const [element, child] of children) if (!isEmptySet(child)) kept.set(element, child);
  if (kept.size > 0) return { member, children: kept };
  return member ? memberAlone : emptySet;
}

export function union(a: FieldSet, b: FieldSet): FieldSet {
  if (a === b || isEmptySet(b)) return a;
  if (isEmptySet(a)) return b;
  const children = new Map(a.children);
  for (const [element, child] of b.children) children.set(element, union(children.get(element) ?? emptySet, child));
  return { member: a.member || b.member, children };
}

/** Returns the paths in `a` that are not in `b`. Places inside a member of `b` stay. */
export function difference(a: FieldSet, b: FieldSet): FieldSet {
  let children: Map<string, FieldSet> | undefined;
  for (const [element, taken] of b.children) {
    const child = a.children.get(element);
    const left = child && difference(child, taken);
    if (left && left !== child) (children ??= new Map(a.children)).set(element, left);
  }
  return children || (a.member && b.member) ? setOf(a.member && !b.member, children ?? a.children) : a;
}

/** Returns the paths in `a` that are neither in `b` nor inside a member of `b`. */
export function outside(a: FieldSet, b: FieldSet): FieldSet {
  if (b.member) return emptySet;
  if (isEmptySet(a) || isEmptySet(b)) return a;
  const children = [...a.children].map(([element, child]): [string, FieldSet] => {
    return [element, outside(child, b.children.get(element) ?? emptySet)];
  });
  return setOf(a.member, children);
}

export function intersection(a: FieldSet, b: FieldSet): FieldSet {
  const children = [...a.children].map(([element, child]): [string, FieldSet] => {
    return [element, intersection(child, b.children.get(element) ?? emptySet)];
  });
  return setOf(a.member && b.member, children);
}

/** The members, each as the elements that lead to it; those of one place come before those inside its parts. */
export function* membersOf({ children }: FieldSet, path: readonly string[] = []): Generator<readonly string[]> {
  const inOrder = [...children].toSorted(([a], [b]) => (a < b ? -1 : 1));
  for (const [element, { member }] of inOrder) if (member) yield [...path, element];
  for (const [element, child] of inOrder) yield* membersOf(child, [...path, element]);
}

type FieldsV1 = { readonly [element: string]: FieldsV1 };

/** The JSON of each set in `recentSets`. */
const recentJson = new WeakMap<FieldSet, FieldsV1>();
/** Sets by the text of their JSON. The pods of one template have the same, and most writes leave them as they are. */
const recentSets = createBoundedMap<string, FieldSet>(256);
const recentTextMaxLength = 4096;

/** The JSON of a set, its elements in order, so that equal sets have equal texts. */
export function fieldsV1Of(set: FieldSet): FieldsV1 {
  return recentJson.get(set) ?? jsonOf(set);
}

const noFields: FieldsV1 = {};

function jsonOf({ member, children }: FieldSet): FieldsV1 {
  if (children.size === 0) return noFields;
  const fields: Record<string, FieldsV1> = {};
  if (member) fields['.'] = noFields;
  // Every element has a prefix, so none is `__proto__`.
  for (const element of [...children.keys()].sort()) fields[element] = jsonOf(children.get(element) ?? emptySet);
  return fields;
}

/** @returns undefined for JSON of any other form. */
export function setOfFieldsV1(value: unknown): FieldSet | undefined {
  if (!isRecord(value)) return undefined;
  const text = JSON.stringify(value);
  const known = recentSets.get(text);
  if (known) return known;
  const set = placesIn(value, { isRoot: true });
  if (set && text.length <= recentTextMaxLength) {
    recentSets.set(text, set);
    recentJson.set(set, jsonOf(set));
  }
  return set;
}

function placesIn(
  value: Readonly<Record<string, unknown>>,
  { isRoot }: { readonly isRoot: boolean },
): FieldSet | undefined {
  const entries = Object.entries(value);
  const children: [string, FieldSet][] = [];
  for (const [element, inner] of entries) {
    if (element === '.') continue;
    const child = /^[fvki]:/u.test(element) && isRecord(inner) ? placesIn(inner, { isRoot: false }) : undefined;
    if (!child) return undefined;
    children.push([element, child]);
  }
  return setOf(!isRoot && (entries.length === 0 || Object.hasOwn(value, '.')), children);
}

/** For people: `.spec.containers[name="web"].image`. */
export function pathText(path: readonly string[]): string {
  return path.map(elementText).join('');
}

function elementText(element: string): string {
  const rest = element.slice(2);
  switch (element[0]) {
    case 'f':
      return `.${rest}`;
    case 'k': {
      const keys = JSON.parse(rest) as Readonly<Record<string, unknown>>;
      const pairs = Object.entries(keys).map(([key, value]) => `${key}=${JSON.stringify(value)}`);
      return `[${pairs.join(',')}]`;
    }
    case 'v':
      return `[=${rest}]`;
    default:
      return `[${rest}]`;
  }
}
