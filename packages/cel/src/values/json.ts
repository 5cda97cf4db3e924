/** Lists and maps that read an object's JSON on demand. Without a declared type, whole numbers are `int`. */
import { type JsonObject, isRecord } from '@flotilla/base';
import { escapeName, unescapeName } from './field-name.ts';
import { type JsonList, type List, type Value, type ValueMap } from './value.ts';

export type Read = (json: unknown) => Value;

export function jsonList(items: readonly unknown[], read: Read, identity: JsonList['identity'] = 'order'): List {
  return { kind: 'list', size: items.length, at: (index) => read(items[index]), json: { items, read, identity } };
}

const knownNames = new WeakMap<JsonObject, readonly string[]>();

/** The keys are listed once: an expression may ask for the size of a large map in each round of a loop. */
function namesOf(json: JsonObject): readonly string[] {
  const names = knownNames.get(json) ?? Object.keys(json).filter((key) => json[key] !== undefined);
  knownNames.set(json, names);
  return names;
}

/** A map whose keys are data: all values are of one type. */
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
 * An object with declared fields. Names that are no identifiers are escaped. A field that is null counts as missing.
 * @param fields by the name that JSON has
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

/** Reads JSON of no declared type. */
export function readAny(json: unknown): Value {
  if (typeof json === 'number') return Number.isSafeInteger(json) ? BigInt(json) : json;
  if (Array.isArray(json)) return jsonList(json, readAny);
  if (isRecord(json)) return jsonMap(json, readAny);
  return typeof json === 'string' || typeof json === 'boolean' || typeof json === 'bigint' ? json : null;
}
