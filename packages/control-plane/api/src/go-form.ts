/**
 * Reconciles two equivalent forms of an object. Go's JSON encoder always writes some empty fields, such as
 * `resources: {}` and `lastProbeTime: null`, whereas Flotilla stores them only if the client sent them. Clients may
 * send either form.
 */
import { isRecord } from '@flotilla/base';
import { deepEqual, getOwnEntry } from './object-rules.ts';
import type { Field, Model, Schema } from './schema/schema.ts';
import { parseQuantity } from './units/quantity.ts';

const writtenFields = new WeakMap<Model['fields'], readonly (readonly [string, Field])[]>();

/** Returns the fields of a struct that Go's JSON encoder always writes, even if they have their zero value. */
export function alwaysWritten(fields: Model['fields']): readonly (readonly [string, Field])[] {
  const found = writtenFields.get(fields) ?? Object.entries(fields).filter(([, { unset }]) => unset !== undefined);
  writtenFields.set(fields, found);
  return found;
}

/** Returns a decoded value with the empty fields added that Go's JSON encoder always writes. */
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
      // An empty list becomes null, because kube-apiserver stores objects as protobuf, which does not distinguish an
      // empty list from a missing one.
      const isNil = field.unset !== undefined && Array.isArray(inner) && inner.length === 0;
      return [key, isNil ? null : inGoForm(field.schema, inner)];
    }),
  );
}

/**
 * Returns `value` with each empty struct added or removed to match `stored`. Otherwise a Go client that writes back an
 * unchanged object would increment its generation, trigger a rollout, or be rejected for changing an immutable field.
 *
 * The result shares its unchanged parts with `stored`, so later comparisons can skip them.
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

/**
 * Returns `stored` with each quantity spelled as it is in `value`, wherever both spellings denote the same amount, such
 * as `1Gi` and `1073741824`.
 */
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

/**
 * Returns true if the value is the zero value of a struct field that Go always writes. Quantities are included, because
 * a Quantity is a struct in Go.
 */
function isEmptyStruct({ schema, unset }: Field, value: unknown): boolean {
  if (unset === undefined || (schema.type !== 'model' && schema.type !== 'quantity')) return false;
  return deepEqual(inGoForm(schema, value), inGoForm(schema, unset));
}
