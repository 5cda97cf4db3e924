/**
 * The earlier value of a field or item, before a write. Problems of an unchanged part are not reported: a schema that became stricter must
 * not block every change of existing objects (Kubernetes' *ratcheting*).
 */
import { isRecord } from '@flotilla/base';
import { deepEqual, inOrder } from '../../object-rules.ts';
import { type JsonSchema, entrySchema, fieldSchema } from '../schema/json-schema.ts';
import { listItemKeyFields } from './list-rules.ts';

export interface EarlierValue {
  readonly before: unknown;
  readonly now: unknown;
  readonly schema: JsonSchema;
}

/** The earlier value of a field; undefined where it is not known. */
export function earlierField({ before, now, schema }: EarlierValue, key: string): EarlierValue | undefined {
  if (!isRecord(before) || !isRecord(now)) return undefined;
  if (!Object.hasOwn(before, key) || !Object.hasOwn(now, key)) return undefined;
  const own = fieldSchema(schema, key) ?? entrySchema(schema);
  return own && { before: before[key], now: now[key], schema: own };
}

const keyText = (item: unknown, schema: JsonSchema): string => JSON.stringify(inOrder(listItemKeyFields(item, schema)));

/** Each item of a long list asks both questions about the list, so the answers are kept. */
const itemsByKeys = new WeakMap<EarlierValue, ReadonlyMap<string, unknown>>();
const unchanged = new WeakMap<EarlierValue, boolean>();

/** The earlier value of a list's item; undefined for an item without keys, which can't be found again. */
export function earlierItem(list: EarlierValue, index: number): EarlierValue | undefined {
  const { before, now, schema } = list;
  if (schema['x-kubernetes-list-type'] !== 'map' || !schema.items) return undefined;
  if (!Array.isArray(before) || !Array.isArray(now)) return undefined;
  // The first item counts if several have the same keys.
  const items =
    itemsByKeys.get(list) ?? new Map(before.toReversed().map((one: unknown) => [keyText(one, schema), one]));
  itemsByKeys.set(list, items);
  const item: unknown = now[index];
  const old = items.get(keyText(item, schema));
  return old === undefined || old === null ? undefined : { before: old, now: item, schema: schema.items };
}

/** Whether the write left the value as it was; the order of items with keys does not matter. */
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
