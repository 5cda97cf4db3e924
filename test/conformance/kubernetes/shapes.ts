/** Generates random objects and random strategic merge patches from a short description of a kind's fields. */
import fc from 'fast-check';

/**
 * Describes the values that a field can have. A strategic merge patch merges sets and lists with a `key`, and replaces
 * other lists.
 */
export type Shape =
  | { readonly type: 'scalar'; readonly values: readonly unknown[] }
  | { readonly type: 'fields'; readonly fields: Readonly<Record<string, Shape>> }
  | { readonly type: 'list'; readonly items: Shape; readonly key?: string }
  | { readonly type: 'set'; readonly values: readonly string[] };

type Json = Readonly<Record<string, unknown>>;

export const scalar = (...values: readonly unknown[]): Shape => ({ type: 'scalar', values });
export const fields = (of: Readonly<Record<string, Shape>>): Shape => ({ type: 'fields', fields: of });
export const list = (items: Shape): Shape => ({ type: 'list', items });
export const enumShape = (...values: readonly string[]): Shape => ({ type: 'set', values });
/** Returns the shape of a list of objects that are identified by the merge key `key`. */
export const keyed = (key: string, keys: readonly unknown[], others: Readonly<Record<string, Shape>>): Shape => ({
  type: 'list',
  key,
  items: fields({ [key]: scalar(...keys), ...others }),
});

function keyOf(key: string): (item: unknown) => unknown {
  return (item) => (item as Json)[key];
}

/** Returns a generator of plain objects with the given shape, without patch directives. */
export function objects(shape: Shape): fc.Arbitrary<unknown> {
  if (shape.type === 'scalar') return fc.constantFrom(...shape.values);
  if (shape.type === 'set') return fc.uniqueArray(fc.constantFrom(...shape.values), { maxLength: 3 });
  if (shape.type === 'list') return lists(shape, objects(shape.items));
  return recordOf(shape.fields, (field) => objects(field));
}

function lists({ key }: Shape & { type: 'list' }, items: fc.Arbitrary<unknown>): fc.Arbitrary<unknown[]> {
  if (key === undefined) return fc.array(items, { maxLength: 2 });
  return fc.uniqueArray(
    items.filter((item) => keyOf(key)(item) !== undefined),
    { selector: keyOf(key), maxLength: 3 },
  );
}

function recordOf(
  of: Readonly<Record<string, Shape>>,
  arbitrary: (field: Shape) => fc.Arbitrary<unknown>,
): fc.Arbitrary<Json> {
  const model = Object.fromEntries(Object.entries(of).map(([name, field]) => [name, arbitrary(field)]));
  return fc.record(model, { requiredKeys: [] });
}

type Directive = 'replace' | 'delete' | 'merge' | 'retain' | 'order' | 'remove';

/** Returns a generator of strategic merge patches for the given shape, including nulls and directives. */
export function patches(shape: Shape): fc.Arbitrary<unknown> {
  if (shape.type === 'scalar' || shape.type === 'set') return objects(shape);
  if (shape.type === 'list') return shape.key === undefined ? objects(shape) : listPatches(shape, shape.key);
  const changes = recordOf(shape.fields, (field) => fc.option(patches(field), { freq: 8 }));
  const directive = fc.constantFrom<Directive | undefined>('replace', 'delete', 'merge', 'retain', 'order', 'remove');
  const seldom = fc.oneof({ weight: 3, arbitrary: fc.constant(undefined) }, { weight: 1, arbitrary: directive });
  return fc.tuple(changes, seldom).map(([patch, told]) => ({ ...patch, ...directivesFor(shape.fields, patch, told) }));
}

/** Returns a generator of patches for a keyed list, which change items, delete items, or replace the whole list. */
function listPatches(shape: Shape & { type: 'list' }, key: string): fc.Arbitrary<unknown[]> {
  const changed = patches(shape.items).map((item) => withoutDirective(item as Json));
  const items = fc.tuple(changed, fc.nat(5)).map(([item, chance]) => {
    return chance === 0 ? { [key]: item[key], $patch: 'delete' } : item;
  });
  const named = items.filter((item) => typeof item[key] === 'string' || typeof item[key] === 'number');
  const list = fc.uniqueArray(named, { selector: keyOf(key), maxLength: 3 });
  return fc.tuple(list, fc.nat(12)).map(([some, chance]) => (chance === 0 ? [{ $patch: 'replace' }, ...some] : some));
}

function withoutDirective(item: Json): Json {
  return Object.fromEntries(Object.entries(item).filter(([name]) => name !== '$patch'));
}

function directivesFor(of: Readonly<Record<string, Shape>>, patch: Json, directive: Directive | undefined): Json {
  if (directive === undefined) return {};
  if (directive === 'replace' || directive === 'delete' || directive === 'merge') return { $patch: directive };
  if (directive === 'retain') return { $retainKeys: Object.keys(patch).filter((name) => patch[name] !== null) };
  const told: Record<string, unknown> = {};
  for (const [name, field] of Object.entries(of)) {
    const items = patch[name];
    if (directive === 'remove') {
      // Never delete a value that the patch also adds, because Kubernetes applies those two operations in no fixed
      // order.
      const added = new Set(Array.isArray(items) ? items : []);
      if (field.type === 'set') {
        told[`$deleteFromPrimitiveList/${name}`] = field.values.filter((value) => !added.has(value));
      }
    } else if (field.type === 'list' && field.key !== undefined && Array.isArray(items)) {
      const order = orderOf(items as Json[], field.key);
      // Skip `$setElementOrder` in two cases. Kubernetes rejects an empty order for an empty list. And if a patch with
      // an order both deletes and adds items, Kubernetes looks up the positions of the other items in a list that it
      // has already partly overwritten.
      if (order.length > 0 && order.length === items.length) told[`$setElementOrder/${name}`] = order;
    }
  }
  return told;
}

function orderOf(items: readonly Json[], key: string): readonly Json[] {
  return items.filter((item) => item['$patch'] === undefined).map((item) => ({ [key]: item[key] }));
}
