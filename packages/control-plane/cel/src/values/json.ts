/**
 * CEL lists and maps that wrap JSON and convert its elements lazily. If no type is declared, whole numbers become
 * `int`.
 */
import { type JsonObject, isRecord } from '@flotilla/base';
import { escapeName, unescapeName } from './field-name.ts';
import { type JsonList, type List, type Value, type ValueMap } from './value.ts';

export type Read = (json: unknown) => Value;

export function jsonList(items: readonly unknown[], read: Read, identity: JsonList['identity'] = 'order'): List {
  return { kind: 'list', size: items.length, at: (index) => read(items[index]), json: { items, read, identity } };
}

const knownNames = new WeakMap<JsonObject, readonly string[]>();

/**
 * Returns the keys of a JSON object. They are cached because an expression may read the size of a large map in every
 * iteration of a loop.
 */
function namesOf(json: JsonObject): readonly string[] {
  const names = knownNames.get(json) ?? Object.keys(json).filter((key) => json[key] !== undefined);
  knownNames.set(json, names);
  return names;
}

/** Wraps a JSON object as a CEL map whose values are all converted by `read`. */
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
 * Wraps a JSON object with declared fields as a CEL value. Expressions use escaped field names, and a null field is
 * treated as absent.
 * @param fields the converter for each field, keyed by its JSON name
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

/** Like `readAny`, but every number is a double, as in the claims of a token. */
export function readAnyWithDoubles(json: unknown): Value {
  if (Array.isArray(json)) return jsonList(json, readAnyWithDoubles);
  if (isRecord(json)) return jsonMap(json, readAnyWithDoubles);
  return typeof json === 'number' ? json : readAny(json);
}

/** Converts JSON without a schema to a CEL value. */
export function readAny(json: unknown): Value {
  if (typeof json === 'number') return Number.isSafeInteger(json) ? BigInt(json) : json;
  if (Array.isArray(json)) return jsonList(json, readAny);
  if (isRecord(json)) return jsonMap(json, readAny);
  return typeof json === 'string' || typeof json === 'boolean' || typeof json === 'bigint' ? json : null;
}
