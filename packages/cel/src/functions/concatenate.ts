/** Joins lists. A list of an object that is a set, or has keys, keeps that property. */
import type { Meter } from '../cost/meter.ts';
import { identityOf } from './equality.ts';
import { jsonList } from '../values/json.ts';
import { elementsOf, type JsonList, type List, listOf, type Value } from '../values/value.ts';

/** A list that a macro fills. Nothing else refers to it before it is complete. */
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

/** The list, once nobody adds to it any more. */
export const settledList = (list: List): List => (isGrowing(list) ? listOf(list.values) : list);

/** An item that is already there is replaced by the other list's one. */
function merged({ items, read, identity }: JsonList, others: readonly unknown[]): List {
  const byIdentity = new Map<string, unknown>();
  for (const item of [...items, ...others]) byIdentity.set(identityOf(item, identity), item);
  return jsonList(Array.from(byIdentity.values()), read, identity);
}

/** The JSON of a list of an object, or of any list of plain scalars; undefined for others. */
function jsonOf(list: List): readonly unknown[] | undefined {
  if (list.json) return list.json.items;
  const items = Array.from(elementsOf(list), (value) =>
    typeof value === 'bigint' && Number.isSafeInteger(Number(value)) ? Number(value) : value,
  );
  return items.every((item) => ['string', 'number', 'boolean'].includes(typeof item)) ? items : undefined;
}

export function concatenate(a: List, b: List, meter: Meter): List {
  meter.touch(isGrowing(a) ? b.size : a.size + b.size);
  if (isGrowing(a)) {
    for (const element of elementsOf(b)) a.values.push(element);
    return a;
  }
  const others = a.json && a.json.identity !== 'order' ? jsonOf(b) : undefined;
  return a.json && others ? merged(a.json, others) : listOf([...elementsOf(a), ...elementsOf(b)]);
}
