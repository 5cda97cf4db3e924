/**
 * Correlates each field or list item with its value before the write, for Kubernetes' validation *ratcheting*. Errors
 * in an unchanged part are not reported, so that a schema that became stricter does not block every update of existing
 * objects.
 */
import { isRecord, stringifyExactJson } from '@flotilla/base';
import { deepEqual, inOrder } from '../../object-rules.ts';
import { type JsonSchema, entrySchema, fieldSchema } from '../schema/json-schema.ts';
import { listItemKeyFields } from './list-rules.ts';

export interface EarlierValue {
  readonly before: unknown;
  readonly now: unknown;
  readonly schema: JsonSchema;
}

/**
 * Returns the old and the new value of one field. Returns undefined if the field is missing from either object or has
 * no schema.
 */
export function earlierField({ before, now, schema }: EarlierValue, key: string): EarlierValue | undefined {
  if (!isRecord(before) || !isRecord(now)) return undefined;
  if (!Object.hasOwn(before, key) || !Object.hasOwn(now, key)) return undefined;
  const own = fieldSchema(schema, key) ?? entrySchema(schema);
  return own && { before: before[key], now: now[key], schema: own };
}

const keyText = (item: unknown, schema: JsonSchema): string =>
  stringifyExactJson(inOrder(listItemKeyFields(item, schema)));

/**
 * Two caches for comparing an updated value with its old version: one indexes each old list's items by key, and the
 * other records whether a value is unchanged. Without them, both would be recomputed for every item of a long list.
 */
const itemsByKeys = new WeakMap<EarlierValue, ReadonlyMap<string, unknown>>();
const unchanged = new WeakMap<EarlierValue, boolean>();

/**
 * Returns the old and the new value of one list item. Returns undefined if the item is new, or if the list is not of
 * type `map`, because items without keys cannot be correlated.
 */
export function earlierItem(list: EarlierValue, index: number): EarlierValue | undefined {
  const { before, now, schema } = list;
  if (schema['x-kubernetes-list-type'] !== 'map' || !schema.items) return undefined;
  if (!Array.isArray(before) || !Array.isArray(now)) return undefined;
  // The list is reversed so that, if several old items have the same keys, the first of them ends up in the map.
  const items =
    itemsByKeys.get(list) ?? new Map(before.toReversed().map((one: unknown) => [keyText(one, schema), one]));
  itemsByKeys.set(list, items);
  const item: unknown = now[index];
  const old = items.get(keyText(item, schema));
  return old === undefined || old === null ? undefined : { before: old, now: item, schema: schema.items };
}

/** Returns true if the write leaves the value unchanged. In a list of type `map`, the order of the items is ignored. */
export function isUnchanged(earlier: EarlierValue): boolean {
  const answer = unchanged.get(earlier) ?? hasSameParts(earlier);
  unchanged.set(earlier, answer);
  return answer;
}

function hasSameParts(earlier: EarlierValue): boolean {
  const { before, now, schema } = earlier;
  if (Array.isArray(before) && Array.isArray(now)) {
    if (before.length !== now.length) return false;
    if (schema['x-kubernetes-list-type'] !== 'map') return deepEqual(before, now);
    return now.every((_, index) => isSame(earlierItem(earlier, index)));
  }
  if (!isRecord(before) || !isRecord(now)) return deepEqual(before, now);
  const keys = Object.keys(now);
  return keys.length === Object.keys(before).length && keys.every((key) => isSame(earlierField(earlier, key)));
}

function isSame(earlier: EarlierValue | undefined): boolean {
  return earlier !== undefined && hasSameParts(earlier);
}
