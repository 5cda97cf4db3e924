/**
 * Merges two sets of changes to an object. The items of a list are matched by the merge keys in the object's OpenAPI
 * schema, and never by their position. A list without merge keys is one value.
 */

/** The parts of an OpenAPI schema that decide how a value is merged. */
export interface Schema {
  readonly $ref?: string;
  readonly allOf?: readonly Schema[];
  readonly default?: unknown;
  readonly properties?: Readonly<Record<string, Schema>>;
  readonly additionalProperties?: Schema | boolean;
  readonly items?: Schema;
  readonly 'x-kubernetes-list-type'?: string;
  readonly 'x-kubernetes-list-map-keys'?: readonly string[];
  readonly 'x-kubernetes-patch-merge-key'?: string;
  readonly 'x-kubernetes-group-version-kind'?: readonly { readonly kind: string }[];
}

/** The schema of a kind, and the named schemas to which it refers. */
export interface KindSchema {
  readonly root: Schema | undefined;
  readonly named: Readonly<Record<string, Schema>>;
}

/** Three versions of a value. Each is undefined where the value is absent. */
export type Versions<T = unknown> = Readonly<Record<'base' | 'own' | 'theirs', T>>;

export interface MergedValue {
  readonly value: unknown;
  /** The fields that both sides have changed, such as `spec.containers[web].image`. They keep the own value. */
  readonly conflicts: readonly string[];
  /** Maps each merged item of a list to the own item from which it was made. */
  readonly origins: ReadonlyMap<unknown, unknown>;
}

type Fields = Readonly<Record<string, unknown>>;
type Items = ReadonlyMap<string, unknown>;

export const isFields = (value: unknown): value is Fields =>
  typeof value === 'object' && value !== null && !Array.isArray(value);

/** Reads a field. A key such as `constructor` must not find the prototype's. */
export const fieldOf = <T>(fields: Readonly<Record<string, T>> | undefined, key: string): T | undefined =>
  fields && Object.hasOwn(fields, key) ? fields[key] : undefined;

export function isSame(one: unknown, other: unknown): boolean {
  if (Array.isArray(one) && Array.isArray(other))
    return one.length === other.length && one.every((item, index) => isSame(item, other[index]));
  if (!isFields(one) || !isFields(other)) return one === other;
  return Object.keys({ ...one, ...other }).every((key) => isSame(fieldOf(one, key), fieldOf(other, key)));
}

const mapVersions = <T, U>({ base, own, theirs }: Versions<T>, change: (one: T) => U): Versions<U> => ({
  base: change(base),
  own: change(own),
  theirs: change(theirs),
});

const areAll = <T>(versions: Versions, is: (one: unknown) => one is T): versions is Versions<T> =>
  Object.values(versions).every(is);

export function mergeValues(all: Versions, { root, named }: KindSchema): MergedValue {
  const conflicts: string[] = [];
  const origins = new Map<unknown, unknown>();
  const resolve = (schema: Schema = {}): Schema => {
    const name = (schema.allOf?.[0] ?? schema).$ref?.split('/').at(-1);
    return name === undefined ? schema : { ...fieldOf(named, name), ...schema };
  };

  function merge(path: string, versions: Versions, schema: Schema): unknown {
    const { base, own, theirs } = versions;
    if (isSame(base, theirs) || isSame(own, theirs)) return own;
    if (isSame(base, own)) return theirs;
    // A list or a map such as `labels` disappears with its last entry, but the absence of a struct is a change of its own.
    const empty = schema.additionalProperties ? {} : undefined;
    const maps = { base: base ?? {}, own: own ?? empty, theirs: theirs ?? empty };
    if (areAll(maps, isFields)) return mergeFields(path, maps, schema);
    const lists = mapVersions(versions, (list) => indexItems(list ?? [], schema, resolve(schema.items)));
    if (areAll(lists, (items): items is Items => items !== undefined)) return mergeItems(path, lists, schema);
    conflicts.push(path);
    return own;
  }

  function mergeFields(path: string, maps: Versions<Fields>, { properties, additionalProperties }: Schema): Fields {
    const ofOthers = typeof additionalProperties === 'object' ? additionalProperties : undefined;
    const entries = Object.keys({ ...maps.own, ...maps.theirs, ...maps.base }).map((key) => {
      const versions = mapVersions(maps, (fields) => fieldOf(fields, key));
      return [
        key,
        merge(path ? `${path}.${key}` : key, versions, resolve(fieldOf(properties, key) ?? ofOthers)),
      ] as const;
    });
    return Object.fromEntries(entries.filter(([, value]) => value !== undefined));
  }

  function mergeItems(path: string, lists: Versions<Items>, schema: Schema): readonly unknown[] {
    const { order, isContested } = mergeOrder(mapVersions(lists, (items) => [...items.keys()]));
    if (isContested) conflicts.push(`the order of ${path}`);
    return order.flatMap((key) => {
      const versions = mapVersions(lists, (items) => items.get(key));
      const label = (JSON.parse(key) as string[]).join(', ');
      const item = merge(`${path}[${label}]`, versions, resolve(schema.items));
      origins.set(item, versions.own);
      return item === undefined ? [] : [item];
    });
  }

  return { value: merge('', all, resolve(root)), conflicts, origins };
}

/** Returns the items of a list by their merge keys, or undefined if they have none or if two items have the same. */
function indexItems(list: unknown, schema: Schema, { properties }: Schema): Items | undefined {
  const isSet = schema['x-kubernetes-list-type'] === 'set';
  const keys = schema['x-kubernetes-list-map-keys'] ?? [schema['x-kubernetes-patch-merge-key'] ?? []].flat();
  if (!Array.isArray(list) || (!isSet && keys.length === 0)) return undefined;
  const items = new Map<string, unknown>();
  for (const item of list as readonly unknown[]) {
    const parts = isFields(item) ? keys.map((key) => fieldOf(item, key) ?? fieldOf(properties, key)?.default) : [item];
    if (parts.length === 0 || parts.some((part) => typeof part === 'object')) return undefined;
    items.set(JSON.stringify(parts.map(String)), item);
  }
  return items.size === list.length ? items : undefined;
}

/**
 * Orders the keys of both sides' items. The order matters, for example, for init containers and for variables that refer
 * to others. The side that has reordered the items leads, and the other side's additions follow their predecessors.
 */
function mergeOrder({ base, own, theirs }: Versions<readonly string[]>): {
  readonly order: readonly string[];
  readonly isContested: boolean;
} {
  const differ = (one: readonly string[], other: readonly string[]): boolean =>
    !isSame(
      one.filter((key) => other.includes(key)),
      other.filter((key) => one.includes(key)),
    );
  const [leading, following] = differ(base, theirs) && !differ(base, own) ? [theirs, own] : [own, theirs];
  const order = [...leading];
  let next = 0;
  for (const key of following) {
    if (!order.includes(key)) order.splice(next, 0, key);
    next = order.indexOf(key) + 1;
  }
  return { order, isContested: differ(base, own) && differ(base, theirs) && differ(own, theirs) };
}
