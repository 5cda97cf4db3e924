/**
 * Implements CEL list concatenation. A list with `x-kubernetes-list-type` `set` or `map` is merged, so that its items
 * stay unique.
 */
import { toJsonNumber } from '@flotilla/base';
import type { Meter } from '../cost/meter.ts';
import { listItemIdentity } from './equality.ts';
import { jsonList } from '../values/json.ts';
import { listElements, type JsonList, type List, createList, type Value } from '../values/value.ts';

/**
 * A mutable list that serves as the accumulator of a comprehension. Mutation is safe because nothing else refers to the
 * list until the comprehension ends.
 */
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

/** Converts a comprehension's mutable accumulator to an ordinary list. Any other list is returned unchanged. */
export const settledList = (list: List): List => (isGrowing(list) ? createList(list.values) : list);

/**
 * Merges `others` into a list of type `set` or `map`. An item of `others` replaces the existing item with the same
 * identity.
 */
function merged({ items, read, identity }: JsonList, others: readonly unknown[]): List {
  const byIdentity = new Map<string, unknown>();
  for (const item of [...items, ...others]) byIdentity.set(listItemIdentity(item, identity), item);
  return jsonList(Array.from(byIdentity.values()), read, identity);
}

/**
 * Returns a list's items as JSON values if the list comes from an API object or contains only plain scalars. Otherwise
 * returns undefined.
 */
function jsonOf(list: List): readonly unknown[] | undefined {
  if (list.json) return list.json.items;
  const items = Array.from(listElements(list), (value) => (typeof value === 'bigint' ? toJsonNumber(value) : value));
  return items.every((item) => ['string', 'number', 'bigint', 'boolean'].includes(typeof item)) ? items : undefined;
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
