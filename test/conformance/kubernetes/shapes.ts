/** Random objects and random patches of them, from a short description of a kind's fields. */
import fc from 'fast-check';

/** The shape of a field. Lists with a `key` and sets are merged by a strategic merge patch, plain lists are replaced. */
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
/** Objects that are told apart by `key`. */
export const keyed = (key: string, keys: readonly unknown[], others: Readonly<Record<string, Shape>>): Shape => ({
  type: 'list',
  key,
  items: fields({ [key]: scalar(...keys), ...others }),
});

function keyOf(key: string): (item: unknown) => unknown {
  return (item) => (item as Json)[key];
}

/** An object as a client would store it. */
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

/** A strategic merge patch, with nulls and directives. */
export function patches(shape: Shape): fc.Arbitrary<unknown> {
  if (shape.type === 'scalar' || shape.type === 'set') return objects(shape);
  if (shape.type === 'list') return shape.key === undefined ? objects(shape) : listPatches(shape, shape.key);
  const changes = recordOf(shape.fields, (field) => fc.option(patches(field), { freq: 8 }));
  const directive = fc.constantFrom<Directive | undefined>('replace', 'delete', 'merge', 'retain', 'order', 'remove');
  const seldom = fc.oneof({ weight: 3, arbitrary: fc.constant(undefined) }, { weight: 1, arbitrary: directive });
  return fc.tuple(changes, seldom).map(([patch, told]) => ({ ...patch, ...directivesFor(shape.fields, patch, told) }));
}

/** Items are changed, deleted, or become the whole list. */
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
      // When an item is both added and deleted, the order in which Kubernetes does that varies.
      const added = new Set(Array.isArray(items) ? items : []);
      if (field.type === 'set') {
        told[`$deleteFromPrimitiveList/${name}`] = field.values.filter((value) => !added.has(value));
      }
    } else if (field.type === 'list' && field.key !== undefined && Array.isArray(items)) {
      const order = orderOf(items as Json[], field.key);
      // Kubernetes refuses an empty order of an empty list. And where a patch with an order deletes and adds, it looks for the places
      // of other items in a list that it has overwritten in part.
      if (order.length > 0 && order.length === items.length) told[`$setElementOrder/${name}`] = order;
    }
  }
  return told;
}

function orderOf(items: readonly Json[], key: string): readonly Json[] {
  return items.filter((item) => item['$patch'] === undefined).map((item) => ({ [key]: item[key] }));
}
