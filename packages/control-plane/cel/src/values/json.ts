/** Lists and maps that convert JSON lazily. Without a declared type, integral numbers are `int`. */
import { type JsonObject, isRecord } from '@flotilla/base';
import { escapeName, unescapeName } from './field-name.ts';
import { type JsonList, type List, type Value, type ValueMap } from './value.ts';

export type Read = (json: unknown) => Value;

export function jsonList(items: readonly unknown[], read: Read, identity: JsonList['identity'] = 'order'): List {
  return { kind: 'list', size: items.length, at: (index) => read(items[index]), json: { items, read, identity } };
}

const knownNames = new WeakMap<JsonObject, readonly string[]>();

/** The keys are cached: an expression may ask for the size of a large map in each iteration. */
function namesOf(json: JsonObject): readonly string[] {
  const names = knownNames.get(json) ?? Object.keys(json).filter((key) => json[key] !== undefined);
  knownNames.set(json, names);
  return names;
}

/** A map whose values all have one type. */
export function jsonMap(json: JsonObject, read: Read): ValueMap {
  const isThere = (key: string): boolean => Object.hasOwn(json, key) && json[key] !== undefined;
  return {
    kind: 'map',
    get size() {
      return namesOf(json).length;
    },
    get: (key) => (typeof key === 'string' && isThere(key) ? read(json[key]) : undefined),
    keys: () => namesOf(json),
    json,
  };
}

/**
 * An object with declared fields. Field names are escaped, and a null field counts as absent.
 * @param fields by JSON name
 */
export function jsonObject(json: JsonObject, fields: ReadonlyMap<string, Read>): ValueMap {
  const isThere = (name: string): boolean => fields.has(name) && Object.hasOwn(json, name) && json[name] !== null;
  return {
    kind: 'map',
    size: Object.keys(json).length,
    get(key) {
      const name = typeof key === 'string' ? unescapeName(key) : undefined;
      return name !== undefined && isThere(name) ? fields.get(name)?.(json[name]) : undefined;
    },
    keys: () =>
      Object.keys(json)
        .filter(isThere)
        .map((name) => escapeName(name) ?? name),
    json,
  };
}

/** Converts untyped JSON. */
export function readAny(json: unknown): Value {
  if (typeof json === 'number') return Number.isSafeInteger(json) ? BigInt(json) : json;
  if (Array.isArray(json)) return jsonList(json, readAny);
  if (isRecord(json)) return jsonMap(json, readAny);
  return typeof json === 'string' || typeof json === 'boolean' || typeof json === 'bigint' ? json : null;
}
