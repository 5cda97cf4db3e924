/**
 * An object as Go's encoder writes it has fields that we store only if they were sent: `resources: {}`, `lastProbeTime: null`. Both forms
 * mean the same, and clients send either.
 */
import { isRecord } from '@flotilla/base';
import { deepEqual, getOwnEntry } from './object-rules.ts';
import type { Field, Model, Schema } from './schema/schema.ts';
import { parseQuantity } from './units/quantity.ts';

const writtenFields = new WeakMap<Model['fields'], readonly (readonly [string, Field])[]>();

/** The fields that Go always writes, if only with their zero value. */
export function alwaysWritten(fields: Model['fields']): readonly (readonly [string, Field])[] {
  const found = writtenFields.get(fields) ?? Object.entries(fields).filter(([, { unset }]) => unset !== undefined);
  writtenFields.set(fields, found);
  return found;
}

/** Returns a decoded value with the fields that Go always writes. */
export function inGoForm(schema: Schema, value: unknown): unknown {
  if (schema.type === 'list' && Array.isArray(value)) return value.map((item) => inGoForm(schema.items, item));
  if (!isRecord(value) || (schema.type !== 'model' && schema.type !== 'map')) return value;
  const entries = Object.entries(value);
  if (schema.type === 'map')
    return Object.fromEntries(entries.map(([key, inner]) => [key, inGoForm(schema.values, inner)]));
  const { fields } = schema;
  const absent = alwaysWritten(fields).filter(([key]) => value[key] === undefined);
  return Object.fromEntries(
    [...entries, ...absent.map(([key, { unset }]) => [key, unset] as const)].map(([key, inner]) => {
      const field = Object.hasOwn(fields, key) ? fields[key] : undefined;
      if (!field) return [key, inner];
      // Protobuf, in which kube-apiserver stores objects, has no empty lists.
      const isNil = field.unset !== undefined && Array.isArray(inner) && inner.length === 0;
      return [key, isNil ? null : inGoForm(field.schema, inner)];
    }),
  );
}

/**
 * Returns `value` with each empty struct present or absent as it is in `stored`. Otherwise a Go client that writes back what it has read
 * would raise the generation, roll out a template, or break the rule of an immutable field.
 *
 * The result shares its unchanged parts with `stored`, so later comparisons skip them.
 */
export function inStoredForm<T>(schema: Schema, value: T, stored: unknown): T {
  if (deepEqual(value, stored)) return stored as T;
  if (schema.type === 'list' && Array.isArray(value) && Array.isArray(stored))
    return value.map((item: unknown, index) => inStoredForm(schema.items, item, stored[index])) as T;
  if (schema.type !== 'model' || !isRecord(value) || !isRecord(stored)) return value;
  const { fields } = schema;
  const result: Record<string, unknown> = { ...value };
  for (const key in value) {
    const now = value[key];
    const field = now === stored[key] || now === undefined ? undefined : getOwnEntry(fields, key);
    if (!field) continue;
    if (stored[key] !== undefined) result[key] = inStoredForm(field.schema, now, stored[key]);
    else if (isEmptyStruct(field, now)) delete result[key];
  }
  for (const key in stored) {
    const field = value[key] === undefined && stored[key] !== undefined ? getOwnEntry(fields, key) : undefined;
    if (field && isEmptyStruct(field, stored[key])) result[key] = stored[key];
  }
  return result as T;
}

/** Returns `stored` with each quantity spelled as in `value`, if both are the same amount: `1Gi` and `1073741824`. */
export function respellQuantities<T>(schema: Schema | undefined, stored: T, value: unknown): T {
  if (!schema || deepEqual(stored, value)) return stored;
  if (schema.type === 'quantity' && typeof stored === 'string' && typeof value === 'string')
    return parseQuantity(stored).nanos === parseQuantity(value).nanos ? (value as T) : stored;
  if (schema.type === 'list' && Array.isArray(stored) && Array.isArray(value))
    return stored.map((item: unknown, index) => respellQuantities(schema.items, item, value[index])) as T;
  if ((schema.type !== 'model' && schema.type !== 'map') || !isRecord(stored) || !isRecord(value)) return stored;
  const schemaAt = (key: string) => (schema.type === 'map' ? schema.values : getOwnEntry(schema.fields, key)?.schema);
  const entries = Object.entries(stored).map(([key, inner]) => [
    key,
    respellQuantities(schemaAt(key), inner, value[key]),
  ]);
  return Object.fromEntries(entries) as T;
}

/** A quantity is a struct in Go too. */
function isEmptyStruct({ schema, unset }: Field, value: unknown): boolean {
  if (unset === undefined || (schema.type !== 'model' && schema.type !== 'quantity')) return false;
  return deepEqual(inGoForm(schema, value), inGoForm(schema, unset));
}
