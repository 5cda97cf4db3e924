/** Implements equality and ordering of CEL values. */
import { isDeepStrictEqual } from 'node:util';
import { isRecord, stringifyExactJson } from '@flotilla/base';
import type { Meter } from '../cost/meter.ts';
import { compareNumbers, asNumeric, type Sign, signOf } from '../values/number.ts';
import {
  listElements,
  type Failure,
  createFailure,
  hasKind,
  type JsonList,
  type List,
  type Made,
  noOverload,
  type Value,
  type ValueMap,
} from '../values/value.ts';

/**
 * Returns a string that identifies a list item: its whole value in a list of type `set`, or its key fields in a list of
 * type `map`.
 */
export function listItemIdentity(item: unknown, identity: JsonList['identity']): string {
  if (typeof identity === 'string') return stringifyExactJson(item);
  return stringifyExactJson(identity.map((name) => (isRecord(item) ? item[name] : null) ?? null));
}

const itemsOf = (list: List): readonly unknown[] => list.json?.items ?? [];

/**
 * Returns true if two lists have the same items in any order, which is how lists of type `set` and `map` are compared.
 */
function equalInAnyOrder({ items, read, identity }: JsonList, other: List, meter: Meter): boolean {
  const own = new Map(items.map((item) => [listItemIdentity(item, identity), item]));
  if (!other.json) {
    const known = Array.from(own.values(), read);
    return Array.from(listElements(other)).every((value) => known.some((item) => areValuesEqual(item, value, meter)));
  }
  const { read: readOther } = other.json;
  return itemsOf(other).every((item) => {
    const key = listItemIdentity(item, identity);
    return own.has(key) && (identity === 'set' || areValuesEqual(read(own.get(key)), readOther(item), meter));
  });
}

function equalLists(a: List, b: List, meter: Meter): boolean {
  if (a.size !== b.size) return false;
  if (a.json && a.json.items === b.json?.items) return true;
  meter.touch(a.size);
  if (a.json && a.json.identity !== 'order') return equalInAnyOrder(a.json, b, meter);
  for (let index = 0; index < a.size; index++) {
    if (!areValuesEqual(a.at(index), b.at(index), meter)) return false;
  }
  return true;
}

/**
 * Returns true if two objects agree in the JSON fields that CEL expressions cannot access. `seen` holds the keys that
 * were already compared.
 */
function equalHidden(a: ValueMap, b: ValueMap, seen: ReadonlySet<Value>): boolean {
  if (!a.json || !b.json) return true;
  const other = b.json;
  const hidden = Object.entries(a.json).filter(([name]) => !seen.has(name));
  return hidden.every(([name, value]) => !Object.hasOwn(other, name) || isDeepStrictEqual(value, other[name]));
}

function equalMaps(a: ValueMap, b: ValueMap, meter: Meter): boolean {
  if (a.size !== b.size) return false;
  const keys = a.keys();
  meter.touch(a.size);
  const isEqual = keys.every((key) => {
    const [own, other] = [a.get(key), b.get(key)];
    if (own === undefined || other === undefined) return own === other;
    return areValuesEqual(own, other, meter);
  });
  return isEqual && equalHidden(a, b, new Set(keys));
}

function equalMade(a: Made, b: Made, meter: Meter): boolean {
  if (a.typeName !== b.typeName || a.fields.size !== b.fields.size) return false;
  return Array.from(a.fields).every(([name, value]) => {
    const other = b.fields.get(name);
    return other !== undefined && areValuesEqual(value, other, meter);
  });
}

/**
 * Returns true if two CEL values are equal. Values of different kinds are unequal, except that int, uint and double are
 * compared numerically.
 */
export function areValuesEqual(a: Value, b: Value, meter: Meter): boolean {
  if (a === b) return true;
  if (typeof a === 'string' || a === null || b === null) return false;
  const [x, y] = [asNumeric(a), asNumeric(b)];
  if (x !== undefined || y !== undefined) return x !== undefined && y !== undefined && compareNumbers(x, y) === 0;
  if (a instanceof Uint8Array) return b instanceof Uint8Array && Buffer.compare(a, b) === 0;
  if (hasKind(a, 'list')) return hasKind(b, 'list') && equalLists(a, b, meter);
  if (hasKind(a, 'map')) return hasKind(b, 'map') && equalMaps(a, b, meter);
  if (hasKind(a, 'timestamp')) return hasKind(b, 'timestamp') && a.nanos === b.nanos;
  if (hasKind(a, 'duration')) return hasKind(b, 'duration') && a.nanos === b.nanos;
  if (hasKind(a, 'type')) return hasKind(b, 'type') && a.name === b.name;
  if (hasKind(a, 'opaque')) return hasKind(b, 'opaque') && a.typeName === b.typeName && a.identity === b.identity;
  if (hasKind(a, 'made')) return hasKind(b, 'made') && equalMade(a, b, meter);
  if (!hasKind(a, 'optional') || !hasKind(b, 'optional')) return false;
  return a.value !== undefined && b.value !== undefined ? areValuesEqual(a.value, b.value, meter) : a.value === b.value;
}

/**
 * Compares two strings by code point, which gives the same order as their UTF-8 bytes. For that, a UTF-16 surrogate
 * ranks above every other code unit.
 */
function compareTexts(a: string, b: string): Sign {
  const length = Math.min(a.length, b.length);
  const rank = (text: string, index: number): number => {
    const unit = text.charCodeAt(index);
    return unit >> 11 === 0x1b ? unit + 0x10000 : unit;
  };
  let index = 0;
  while (index < length && a.charCodeAt(index) === b.charCodeAt(index)) index++;
  return signOf(index < length ? rank(a, index) - rank(b, index) : a.length - b.length);
}

export function compareValues(a: Value, b: Value): Sign | Failure {
  const [x, y] = [asNumeric(a), asNumeric(b)];
  if (x !== undefined && y !== undefined) return compareNumbers(x, y) ?? createFailure('NaN values cannot be ordered');
  if (typeof a === 'string' && typeof b === 'string') return compareTexts(a, b);
  if (typeof a === 'boolean' && typeof b === 'boolean') return signOf(Number(a) - Number(b));
  if (a instanceof Uint8Array && b instanceof Uint8Array) return signOf(Buffer.compare(a, b));
  if (hasKind(a, 'timestamp') && hasKind(b, 'timestamp')) return signOf(a.nanos - b.nanos);
  if (hasKind(a, 'duration') && hasKind(b, 'duration')) return signOf(a.nanos - b.nanos);
  return noOverload;
}
