/** List concatenation. A list of type `set` or `map` keeps its semantics. */
import type { Meter } from '../cost/meter.ts';
import { listItemIdentity } from './equality.ts';
import { jsonList } from '../values/json.ts';
import { listElements, type JsonList, type List, createList, type Value } from '../values/value.ts';

/** The mutable accumulator of a comprehension. Nothing else refers to it until it is complete. */
interface GrowingList extends List {
  readonly values: Value[];
}

const isGrowing = (list: List): list is GrowingList => 'values' in list;

export function growingList(): List {
  const values: Value[] = [];
  const list: GrowingList = {
    kind: 'list',
    values,
    get size() {
      return values.length;
    },
    at: (index) => values[index] ?? null,
  };
  return list;
}

/** The finished list of an accumulator. */
export const settledList = (list: List): List => (isGrowing(list) ? createList(list.values) : list);

/** An item of the second list replaces the item with the same identity. */
function merged({ items, read, identity }: JsonList, others: readonly unknown[]): List {
  const byIdentity = new Map<string, unknown>();
  for (const item of [...items, ...others]) byIdentity.set(listItemIdentity(item, identity), item);
  return jsonList(Array.from(byIdentity.values()), read, identity);
}

/** The JSON of a list that belongs to an object, or of a list of plain scalars; otherwise undefined. */
function jsonOf(list: List): readonly unknown[] | undefined {
  if (list.json) return list.json.items;
  const items = Array.from(listElements(list), (value) =>
    typeof value === 'bigint' && Number.isSafeInteger(Number(value)) ? Number(value) : value,
  );
  return items.every((item) => ['string', 'number', 'boolean'].includes(typeof item)) ? items : undefined;
}

export function concatenateLists(a: List, b: List, meter: Meter): List {
  meter.touch(isGrowing(a) ? b.size : a.size + b.size);
  if (isGrowing(a)) {
    for (const element of listElements(b)) a.values.push(element);
    return a;
  }
  const others = a.json && a.json.identity !== 'order' ? jsonOf(b) : undefined;
  return a.json && others ? merged(a.json, others) : createList([...listElements(a), ...listElements(b)]);
}
