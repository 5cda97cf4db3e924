/**
 * Sets of an object's fields, which `managedFields` uses to record the fields that each manager owns (`fieldpath` in
 * sigs.k8s.io/structured-merge-diff). A set is a tree of path elements. Each node can have children, and can itself be
 * a member of the set.
 *
 *     {"f:metadata":{"f:labels":{".":{},"f:app":{}}}}      the labels, and the label `app`
 *
 * A path element is stored as its key in that JSON, without the escapes that only Go writes:
 *
 *     f:NAME    a field of an object            k:{"name":"web"}   an item of a list of objects, by its keys
 *     v:"x"     a value in a list that is a set  i:3                an item by its index
 */
import { isRecord, parseExactJson, stringifyExactJson } from '@flotilla/base';
import { withGoEscapes, withoutGoEscapes } from '../protobuf/go-json.ts';

export interface FieldSet {
  /** True if the path of this node is itself in the set, regardless of the paths below it. */
  readonly member: boolean;
  /**
   * The subsets below this node, by path element. This property may be a getter, so an object spread does not copy it.
   */
  readonly children: ReadonlyMap<string, FieldSet>;
}

const noChildren: ReadonlyMap<string, FieldSet> = new Map();
export const emptySet: FieldSet = { member: false, children: noChildren };
export const memberAlone: FieldSet = { member: true, children: noChildren };

export function isEmptySet(set: FieldSet): boolean {
  return !set.member && !(set instanceof JsonSet) && set.children.size === 0;
}

/** Builds a set from its children, and omits the children that are empty. */
export function buildFieldSet(member: boolean, children: Iterable<readonly [string, FieldSet]>): FieldSet {
  const kept = new Map<string, FieldSet>();
  for (const [element, child] of children) if (!isEmptySet(child)) kept.set(element, child);
  if (kept.size > 0) return { member, children: kept };
  return member ? memberAlone : emptySet;
}

/** Returns the set of the given fields. A path is a list of field names. */
export function setOfPaths(paths: readonly (readonly string[])[]): FieldSet {
  return paths.reduce((all, path) => unionFieldSets(all, setOfPath(path)), emptySet);
}

function setOfPath([first, ...rest]: readonly string[]): FieldSet {
  return first === undefined ? memberAlone : buildFieldSet(false, [[`f:${first}`, setOfPath(rest)]]);
}

export function unionFieldSets(a: FieldSet, b: FieldSet): FieldSet {
  if (a === b || isEmptySet(b)) return a;
  if (isEmptySet(a)) return b;
  const children = new Map(a.children);
  for (const [element, child] of b.children)
    children.set(element, unionFieldSets(children.get(element) ?? emptySet, child));
  return { member: a.member || b.member, children };
}

/** Returns the union of many sets, in time proportional to their total size. */
export function unionOfAll(sets: readonly FieldSet[]): FieldSet {
  if (sets.length <= 2) return sets.reduce(unionFieldSets, emptySet);
  const byElement = new Map<string, FieldSet[]>();
  for (const { children } of sets) {
    for (const [element, child] of children) {
      const others = byElement.get(element);
      if (others) others.push(child);
      else byElement.set(element, [child]);
    }
  }
  const children = Array.from(byElement, ([element, all]) => [element, unionOfAll(all)] as const);
  return buildFieldSet(
    sets.some(({ member }) => member),
    children,
  );
}

/**
 * Returns the paths in `a` that are not in `b`. A path in `b` removes only that exact path, and not the paths nested
 * below it.
 */
export function subtractFieldSet(a: FieldSet, b: FieldSet): FieldSet {
  let children: Map<string, FieldSet> | undefined;
  // Iterate over the smaller of the two sets, because an object may have many managers with few fields each, and one
  // large change is subtracted from all of them.
  const fewer = b.children.size > 0 && a.children.size < b.children.size ? a : b;
  for (const element of fewer.children.keys()) {
    const [child, taken] = [a.children.get(element), b.children.get(element)];
    const left = child && taken && subtractFieldSet(child, taken);
    if (left && left !== child) (children ??= new Map(a.children)).set(element, left);
  }
  return children || (a.member && b.member) ? buildFieldSet(a.member && !b.member, children ?? a.children) : a;
}

/** Returns the paths in `a` that are not in `b` and have no ancestor that is a member of `b`. */
export function fieldsOutside(a: FieldSet, b: FieldSet): FieldSet {
  if (b.member) return emptySet;
  let children: Map<string, FieldSet> | undefined;
  for (const [element, taken] of b.children) {
    const child = a.children.get(element);
    if (child) (children ??= new Map(a.children)).set(element, fieldsOutside(child, taken));
  }
  return children ? buildFieldSet(a.member, children) : a;
}

export function intersectFieldSets(a: FieldSet, b: FieldSet): FieldSet {
  const children: [string, FieldSet][] = [];
  for (const [element, child] of b.children.size === 0 ? noChildren : a.children) {
    const other = b.children.get(element);
    if (other) children.push([element, intersectFieldSets(child, other)]);
  }
  return buildFieldSet(a.member && b.member, children);
}

/** Returns the number of paths in the set, which is the number that `fieldSetMembers` yields. */
export function countMembers({ children }: FieldSet): number {
  let count = 0;
  for (const child of children.values()) count += Number(child.member) + countMembers(child);
  return count;
}

/**
 * Yields each member of the set as a list of path elements. At each level, the direct members come first, in sorted
 * order, and then the members nested below them.
 */
export function* fieldSetMembers({ children }: FieldSet, path: readonly string[] = []): Generator<readonly string[]> {
  const inOrder = [...children].toSorted(([a], [b]) => (a < b ? -1 : 1));
  for (const [element, { member }] of inOrder) if (member) yield [...path, element];
  for (const [element, child] of inOrder) yield* fieldSetMembers(child, [...path, element]);
}

type FieldsV1 = { readonly [element: string]: FieldsV1 };

/**
 * A FieldSet that is backed by its canonical FieldsV1 JSON and parsed lazily. Most writes touch only a small part of a
 * set, so the rest is never parsed or serialized again.
 */
class JsonSet implements FieldSet {
  readonly member: boolean;
  readonly json: FieldsV1;
  #children: Map<string, FieldSet> | undefined;

  /**
   * Wraps canonical FieldsV1 JSON.
   * @param json must contain at least one path element
   */
  constructor(json: FieldsV1) {
    this.member = json['.'] !== undefined;
    this.json = json;
  }

  get children(): ReadonlyMap<string, FieldSet> {
    if (this.#children) return this.#children;
    this.#children = new Map();
    for (const element in this.json) {
      const inner = this.json[element] ?? noFields;
      if (element !== '.') this.#children.set(elementOf(element), hasKeys(inner) ? new JsonSet(inner) : memberAlone);
    }
    return this.#children;
  }
}

const noFields: FieldsV1 = {};
const elementPattern = /^[fvki]:/u;
const keyOf = (element: string): string => (element[0] === 'f' ? element : withGoEscapes(element));
const elementOf = (key: string): string => (key[0] === 'f' ? key : withoutGoEscapes(key));

function hasKeys(value: object): boolean {
  for (const _ in value) return true;
  return false;
}

/** Returns true if the value is FieldsV1 JSON in exactly the form that `toFieldsV1` produces. */
function isCanonical(value: unknown): value is FieldsV1 {
  if (!isRecord(value)) return false;
  let previous = '';
  for (const element in value) {
    const inner = value[element];
    if (element <= previous || !isCanonical(inner)) return false;
    if (element === '.' ? hasKeys(inner) : !elementPattern.test(element)) return false;
    previous = element;
  }
  return previous !== '.';
}

/** Converts a set to FieldsV1 JSON. The path elements are sorted, so that equal sets serialize to the same text. */
export function toFieldsV1(set: FieldSet): FieldsV1 {
  if (set instanceof JsonSet) return set.json;
  const { member, children } = set;
  if (children.size === 0) return noFields;
  const fields: Record<string, FieldsV1> = {};
  if (member) fields['.'] = noFields;
  const elements = [...children.keys()];
  // Assigning these keys is safe: every path element has a prefix such as `f:`, so no key can be `__proto__`.
  for (const element of elements.sort()) fields[keyOf(element)] = toFieldsV1(children.get(element) ?? emptySet);
  return fields;
}

/**
 * Parses FieldsV1 JSON as a set.
 * @returns undefined if the value is not valid FieldsV1
 */
export function setOfFieldsV1(value: unknown): FieldSet | undefined {
  if (isCanonical(value) && hasKeys(value) && value['.'] === undefined) return new JsonSet(value);
  return isRecord(value) ? placesIn(value, { isRoot: true }) : undefined;
}

function placesIn(
  value: Readonly<Record<string, unknown>>,
  { isRoot }: { readonly isRoot: boolean },
): FieldSet | undefined {
  const entries = Object.entries(value);
  const children: [string, FieldSet][] = [];
  for (const [element, inner] of entries) {
    if (element === '.') continue;
    const child = elementPattern.test(element) && isRecord(inner) ? placesIn(inner, { isRoot: false }) : undefined;
    if (!child) return undefined;
    children.push([elementOf(element), child]);
  }
  return buildFieldSet(!isRoot && (entries.length === 0 || Object.hasOwn(value, '.')), children);
}

/** Formats a field path for messages, such as `.spec.containers[name="web"].image`. */
export function pathText(path: readonly string[]): string {
  return path.map(elementText).join('');
}

function elementText(element: string): string {
  const rest = element.slice(2);
  switch (element[0]) {
    case 'f':
      return `.${rest}`;
    case 'k': {
      const keys = parseExactJson(rest) as Readonly<Record<string, unknown>>;
      const pairs = Object.entries(keys).map(([key, value]) => `${key}=${stringifyExactJson(value)}`);
      return `[${pairs.join(',')}]`;
    }
    case 'v':
      return `[=${rest}]`;
    default:
      return `[${rest}]`;
  }
}
